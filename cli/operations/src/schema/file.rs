//! Reads and writes schema files: EDN maps, on their own or in vectors, in any order.

use std::collections::HashSet;
use std::fmt::Write;

use annals_edn::suggest::nearest;
use annals_edn::{Code, Edn, Error, Keyword, Node, read_all};
use annals_files::Type;

use super::definition::{
    CARDINALITY, Definition, Definitions, FUNCTION, MEMBERS, ON_DELETE, PROPERTIES, RENAMED_FROM, Shape,
    TARGET, UNIQUE, VALUE_TYPE, is_built_in,
};

/// Keys that schemas written for Datomic have, and that mean nothing here.
const IGNORED: [&str; 2] = ["db/id", "db.install/_attribute"];
/// A part of a function body that would end beyond this column is broken into lines.
const WIDTH: usize = 100;

/// # Errors
/// The text is not EDN, or not a schema. The error has a span.
pub fn read(text: &str) -> Result<Definitions, Error> {
    let (mut definitions, mut places) = (Definitions::new(), Vec::new());
    for form in read_all(text)? {
        for map in form.as_seq().unwrap_or(std::slice::from_ref(&form)) {
            let definition = definition(map)?;
            places.push((definition.ident.clone(), map.span));
            if let Some(earlier) = definitions.insert(definition.ident.clone(), definition) {
                return Err(
                    invalid(map, format!("{} is defined twice", earlier.ident)).hint("merge the two maps")
                );
            }
        }
    }
    for (ident, span) in places {
        check_names(&definitions, &definitions[&ident]).map_err(|error| error.at(span))?;
    }
    Ok(definitions)
}

fn definition(map: &Edn) -> Result<Definition, Error> {
    let (Some(entries), Some(ident)) = (map.as_map(), map.get("db/ident").and_then(Edn::as_keyword)) else {
        return Err(invalid(map, "expected a map with a keyword as its :db/ident")
            .hint("a schema file has only definitions; 'annals schema dump' writes one"));
    };
    if is_built_in(ident) {
        return Err(
            Error::new(Code::ReservedNamespace, format!("{ident} is in a reserved namespace")).at(map.span)
        );
    }
    let mut definition = Definition::new(ident.clone());
    for (key, value) in entries {
        let name = key.as_keyword().map_or("", Keyword::as_str);
        match PROPERTIES.iter().find(|(property, _)| *property == name) {
            Some(property) if definition.set(*property, value) => {}
            Some((_, shape)) => return Err(invalid(value, format!("{key} must be {}", expected(*shape)))),
            None if name == RENAMED_FROM => {
                definition.renamed_from = former_names(ident, value)?;
                definition.has_retaken_name = definition.renamed_from.contains(ident);
                definition.renamed_from.retain(|name| name != ident);
            }
            None if name == "db/ident" || (IGNORED.contains(&name) && !is_rename(name, value, ident)) => {}
            None => return Err(unknown(key, name)),
        }
    }
    if let Some(unique) = definition.get(UNIQUE) {
        if !matches!(unique.as_keyword().map(Keyword::as_str), Some("db.unique/identity" | "db.unique/value"))
        {
            return Err(invalid(
                unique,
                format!(":{UNIQUE} must be :db.unique/identity or :db.unique/value"),
            ));
        }
        if definition.attribute().is_none_or(|it| matches!(it.value_type, Type::Bytes | Type::Any)) {
            return Err(invalid(
                unique,
                format!("{ident} cannot be unique: that needs a value type other than bytes"),
            ));
        }
    }
    check_reference(&definition)?;
    if definition.has(VALUE_TYPE) && !definition.is_attribute() {
        return Err(invalid(map, format!("the attribute {ident} has no :{CARDINALITY}")));
    }
    Ok(definition)
}

fn check_reference(definition: &Definition) -> Result<(), Error> {
    let is_ref = definition.attribute().is_some_and(|attribute| attribute.value_type == Type::Ref);
    match (definition.get(TARGET), definition.get(ON_DELETE)) {
        (Some(value), _) | (_, Some(value)) if !is_ref => Err(invalid(
            value,
            format!("{} is not a ref attribute, so it cannot be checked", definition.ident),
        )),
        (_, Some(action))
            if !matches!(action.as_keyword().map(Keyword::as_str), Some("remove" | "reject" | "cascade")) =>
        {
            Err(invalid(action, format!(":{ON_DELETE} must be :remove, :reject or :cascade")))
        }
        _ => Ok(()),
    }
}

/// In a transaction, `{:db/id :old :db/ident :new}` is a rename. Ignoring the id would create a new entity instead.
fn is_rename(key: &str, value: &Edn, ident: &Keyword) -> bool {
    key == "db/id" && value.as_keyword().is_some_and(|id| id != ident)
}

fn unknown(key: &Edn, name: &str) -> Error {
    let known = PROPERTIES.iter().map(|(property, _)| *property).chain([RENAMED_FROM]);
    let hint = match nearest(name, known) {
        _ if name == "db/id" => format!("declare a rename with :{RENAMED_FROM}"),
        Some(near) => format!("did you mean :{near}?"),
        None => "a schema file has no data; write that with 'annals transact'".to_owned(),
    };
    invalid(key, format!("{key} is not a schema property")).hint(hint)
}

fn expected(shape: Shape) -> &'static str {
    match shape {
        Shape::Name => "a keyword",
        Shape::Flag => "true or false",
        Shape::Text => "a string",
        Shape::Slots | Shape::Names => "a vector of keywords",
        Shape::Symbols => "a vector of symbols",
        Shape::Body => "a map",
    }
}

fn former_names(ident: &Keyword, value: &Edn) -> Result<Vec<Keyword>, Error> {
    let names = value.as_seq().unwrap_or(std::slice::from_ref(value)).iter();
    let names = names.map(|name| name.as_keyword().filter(|name| !is_built_in(name)).cloned());
    let is_renamed = |names: &Vec<Keyword>| names.is_empty() || names.iter().any(|name| name != ident);
    let mut names: Vec<Keyword> = names.collect::<Option<_>>().filter(is_renamed).ok_or_else(|| {
        invalid(value, format!(":{RENAMED_FROM} must be a former name of {ident}, or a vector of them"))
    })?;
    names.sort();
    names.dedup();
    Ok(names)
}

/// Checks the names of other definitions that `definition` uses.
fn check_names(definitions: &Definitions, definition: &Definition) -> Result<(), Error> {
    let is_attribute = |name: &Keyword| definitions.get(name).is_some_and(Definition::is_attribute);
    for member in definition.items(MEMBERS) {
        let Some(name) = member.as_keyword().filter(|name| !is_attribute(name) && !is_built_in(name)) else {
            continue;
        };
        let error = invalid(
            member,
            format!("the member {name} of {} is not an attribute of this file", definition.ident),
        );
        return Err(match definitions.values().find(|other| other.renamed_from.contains(name)) {
            Some(renamed) => error.hint(format!("use its new name, {}", renamed.ident)),
            None => error,
        });
    }
    // After a swap, the database would look as it did before, so a second run would swap the names back.
    let (mut todo, mut seen) = (Vec::from_iter(&definition.renamed_from), HashSet::new());
    while let Some(name) = todo.pop() {
        if *name == definition.ident {
            return Err(Error::new(Code::InvalidArgument, format!("the renames of {name} form a cycle"))
                .hint("to swap names, apply two files and use a temporary name"));
        }
        todo.extend(
            definitions.get(name).filter(|_| seen.insert(name)).into_iter().flat_map(|it| &it.renamed_from),
        );
    }
    Ok(())
}

fn invalid(form: &Edn, message: impl Into<String>) -> Error {
    Error::new(Code::InvalidArgument, message).at(form.span)
}

/// One vector, sorted by namespace and name, with a line for each property. Adding a definition changes no other line.
pub fn write(definitions: &Definitions) -> String {
    let mut sorted: Vec<&Definition> = definitions.values().collect();
    sorted.sort_by_key(|definition| (definition.ident.namespace(), definition.ident.name()));
    let mut text = String::from("[\n");
    for (at, definition) in sorted.iter().enumerate() {
        if at > 0 && sorted[at - 1].ident.namespace() != definition.ident.namespace() {
            text.push('\n');
        }
        let _ = write!(text, " {{:db/ident {}", definition.ident);
        let former: Vec<Edn> =
            definition.renamed_from.iter().map(|name| Edn::keyword(name.as_str())).collect();
        let _ = match &former[..] {
            [] => Ok(()),
            [only] => write!(text, "\n  :{RENAMED_FROM} {only}"),
            _ => write!(text, "\n  :{RENAMED_FROM} {}", Edn::vector(former.clone())),
        };
        for (property, value) in definition.properties() {
            let value = if property == FUNCTION { body(value, "  :db/fn ".len()) } else { value.to_string() };
            let _ = write!(text, "\n  :{property} {value}");
        }
        text.push_str("}\n");
    }
    text + "]\n"
}

/// A function body that starts in `column`, with a line for each key, and for each clause where one line is too short.
pub fn body(form: &Edn, column: usize) -> String {
    let Node::Map(entries) = &form.node else { return form.to_string() };
    let line_break = |column: usize| format!("\n{}", " ".repeat(column));
    let entry = |(key, value): &(Edn, Edn)| {
        let (start, whole) = (column + key.to_string().len() + 2, value.to_string());
        match value.as_vector().filter(|_| start + whole.len() > WIDTH) {
            Some(parts) => {
                let parts: Vec<String> = parts.iter().map(Edn::to_string).collect();
                format!("{key} [{}]", parts.join(&line_break(start + 1)))
            }
            None => format!("{key} {whole}"),
        }
    };
    format!("{{{}}}", entries.iter().map(entry).collect::<Vec<_>>().join(&line_break(column + 1)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_meanings_are_written_alike_and_read_back() {
        let one = r#"{:db/ident :a/f :db/fn "{:params [?v] :where [[(pos? ?v)]]}"}
                     [{:db/id "x" :db/ident :a/x :db/cardinality :db.cardinality/one :db/valueType :db.type/long
                       :db/index false :db.attr/preds #{pos? a/f} :annals/renamed-from [:a/old]}]"#;
        let written = "[\n {:db/ident :a/f\n  :db/fn {:params [?v]\n          :where [[(pos? ?v)]]}}\n \
                       {:db/ident :a/x\n  :annals/renamed-from :a/old\n  :db/valueType :db.type/long\n  \
                       :db/cardinality :db.cardinality/one\n  :db.attr/preds [a/f pos?]}\n]\n";
        assert_eq!(write(&read(one).unwrap()), written);
        assert_eq!(read(written).unwrap(), read(one).unwrap());
    }

    #[test]
    fn mistakes_have_a_position_and_a_cause() {
        let cases = [
            ("[{:db/ident :a/x :db/unqiue :db.unique/value}]", ":db/unqiue", "did you mean :db/unique?"),
            ("[{:db/ident :a/x :a/name \"x\"}]", ":a/name", "has no data"),
            ("[{:db/id :a/x :db/ident :a/y}]", ":db/id", "declare a rename"),
            ("[{:db/ident :a/x :db/index 1}]", "1", "true or false"),
            ("[[:db/add 1 :a/x 2]]", "[:db/add", "only definitions"),
            ("{:db/ident :a/x} {:db/ident :a/x :db/doc \"\"}", "{:db/ident :a/x :db/doc", "defined twice"),
            ("{:db/ident :a/x :db/tupleAttrs [:a/y :a/z]}", ":a/y", "not an attribute"),
            (
                "{:db/ident :a :annals/renamed-from :b} {:db/ident :b :annals/renamed-from :a}",
                "{:db/ident :a",
                "cycle",
            ),
        ];
        for (text, place, cause) in cases {
            let error = read(text).unwrap_err();
            assert!(text[error.span().unwrap().start as usize..].starts_with(place), "{text}: {error:?}");
            assert!(format!("{error:?}").contains(cause), "{text}: {error:?}");
        }
    }
}
