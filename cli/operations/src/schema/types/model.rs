//! What the generated modules of all languages describe, in the order in which they are written.

use std::collections::{BTreeMap, BTreeSet};

use annals_edn::Edn;
use annals_files::Type;

use crate::schema::definition::{DOC, Definition, Definitions, FUNCTION, MEMBERS};

/// A schema, as a transaction or a pull sees it.
pub struct Model {
    /// The built-in attributes that applications write, followed by those of the schema.
    pub fields: Vec<Field>,
    /// The namespaces that have attributes.
    pub entities: Vec<Namespace>,
    /// The namespaces that have enumerated values.
    pub enums: Vec<Namespace>,
    pub functions: Vec<Function>,
}

/// An attribute.
pub struct Field {
    pub name: String,
    pub namespace: String,
    pub doc: String,
    pub value_type: Type,
    pub many: bool,
    pub unique: bool,
    pub component: bool,
    /// A composite can be given only to identify its entity.
    pub writable: bool,
    /// For a reference, the name of its reverse attribute.
    pub reverse: Option<String>,
    /// For a reference to enumerated values, the name of their type.
    pub enumeration: Option<String>,
}

pub struct Namespace {
    /// Empty for the idents without a namespace.
    pub name: String,
    /// An identifier that is unique in the module.
    pub type_name: String,
    /// The ident and the documentation of each member.
    pub members: Vec<(String, String)>,
}

/// A stored transaction function.
pub struct Function {
    pub name: String,
    pub doc: String,
    /// The number of its arguments, if its definition shows that.
    pub arity: Option<usize>,
}

impl Model {
    pub fn of(definitions: &Definitions) -> Model {
        let mut sorted: Vec<&Definition> = definitions.values().collect();
        sorted.sort_by_key(|definition| (definition.ident.namespace(), definition.ident.name()));
        let entities = namespaces(&sorted, &["attribute", "composite"], "Entity");
        let enums = namespaces(&sorted, &["enum"], "Enum");
        let mut fields = vec![
            Field::built_in("db/doc", Type::String),
            Field { many: true, ..Field::built_in("db/ensure", Type::Ref) },
            Field { unique: true, ..Field::built_in("db/ident", Type::Keyword) },
            Field::built_in("db/txInstant", Type::Instant),
        ];
        for definition in &sorted {
            let Some(mut field) = Field::of(definition, definitions) else { continue };
            if field.value_type == Type::Ref {
                field.enumeration = enumeration(definition, &enums, &entities);
            }
            fields.push(field);
        }
        let functions = sorted.iter().filter_map(|definition| Function::of(definition)).collect();
        Model { fields, entities, enums, functions }
    }

    pub fn writable(&self) -> impl Iterator<Item = &Field> {
        self.fields.iter().filter(|field| field.writable)
    }

    pub fn fields_in(&self, namespace: &Namespace) -> Vec<&Field> {
        self.fields.iter().filter(|field| field.namespace == namespace.name).collect()
    }

    /// The names of the `wanted` attributes, by the type that `type_of` gives them.
    pub fn names_by_type(
        &self,
        wanted: fn(&Field) -> bool,
        type_of: fn(&Field) -> String,
    ) -> BTreeMap<String, Vec<&str>> {
        let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for field in self.fields.iter().filter(|field| wanted(field)) {
            groups.entry(type_of(field)).or_default().push(field.name.as_str());
        }
        groups
    }
}

impl Field {
    fn built_in(name: &str, value_type: Type) -> Field {
        Field {
            name: name.to_owned(),
            namespace: "db".to_owned(),
            doc: String::new(),
            value_type,
            many: false,
            unique: false,
            component: false,
            writable: true,
            reverse: None,
            enumeration: None,
        }
    }

    fn of(definition: &Definition, definitions: &Definitions) -> Option<Field> {
        let attribute = definition.attribute()?;
        let ident = &definition.ident;
        let member_type = |member: &Edn| {
            let member = member.as_keyword().and_then(|name| definitions.get(name));
            member.and_then(Definition::attribute).map_or(Type::Any, |member| member.value_type)
        };
        let value_type = if attribute.composite {
            Type::Tuple(definition.items(MEMBERS).iter().map(member_type).collect())
        } else {
            attribute.value_type
        };
        let reverse = match ident.namespace() {
            Some(namespace) => format!("{namespace}/_{}", ident.name()),
            None => format!("_{}", ident.name()),
        };
        Some(Field {
            name: ident.as_str().to_owned(),
            namespace: ident.namespace().unwrap_or_default().to_owned(),
            doc: doc(definition),
            many: attribute.many,
            unique: attribute.unique.is_some(),
            component: attribute.component,
            // As a key, a name with a leading underscore is a reverse attribute.
            writable: (!attribute.composite || attribute.unique.is_some()) && !ident.name().starts_with('_'),
            reverse: (value_type == Type::Ref).then_some(reverse),
            enumeration: None,
            value_type,
        })
    }
}

impl Function {
    fn of(definition: &Definition) -> Option<Function> {
        let body = definition.get(FUNCTION)?;
        if body.as_map().is_some() && body.get("tx").is_none() {
            return None;
        }
        let arity = body.get("params").and_then(Edn::as_seq).map(<[Edn]>::len);
        Some(Function { name: definition.ident.as_str().to_owned(), doc: doc(definition), arity })
    }
}

fn doc(definition: &Definition) -> String {
    definition.get(DOC).and_then(Edn::as_str).unwrap_or_default().to_owned()
}

/// Groups the definitions of some kinds. The suffix keeps type names apart from reserved words and from each other.
fn namespaces(sorted: &[&Definition], kinds: &[&str], suffix: &str) -> Vec<Namespace> {
    let mut groups: BTreeMap<String, Vec<(String, String)>> = BTreeMap::new();
    for definition in sorted.iter().filter(|definition| kinds.contains(&definition.kind())) {
        let members = groups.entry(definition.ident.namespace().unwrap_or_default().to_owned()).or_default();
        members.push((definition.ident.as_str().to_owned(), doc(definition)));
    }
    let mut taken: BTreeSet<String> = BTreeSet::new();
    let mut namespaces = Vec::new();
    for (name, members) in groups {
        let base = identifier(&name) + suffix;
        let (mut type_name, mut count) = (base.clone(), 1);
        while !taken.insert(type_name.clone()) {
            count += 1;
            type_name = format!("{base}{count}");
        }
        namespaces.push(Namespace { name, type_name, members });
    }
    namespaces
}

/// `OrderLine` for `order.line`. Only ASCII is kept, because languages differ in the other letters that they allow.
fn identifier(namespace: &str) -> String {
    let mut name = String::new();
    for word in namespace.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()) {
        name.push_str(&word[..1].to_ascii_uppercase());
        name.push_str(&word[1..]);
    }
    if name.starts_with(|c: char| c.is_ascii_alphabetic()) { name } else { format!("Other{name}") }
}

/// A schema does not say what a reference refers to. By convention, the values of `:order/status` are in the namespace
/// `order.status` or `status`, which has no attributes.
fn enumeration(attribute: &Definition, enums: &[Namespace], entities: &[Namespace]) -> Option<String> {
    let names = [attribute.ident.as_str().replace('/', "."), attribute.ident.name().to_owned()];
    let found = names.iter().find_map(|name| enums.iter().find(|namespace| namespace.name == *name))?;
    entities.iter().all(|namespace| namespace.name != found.name).then(|| found.type_name.clone())
}
