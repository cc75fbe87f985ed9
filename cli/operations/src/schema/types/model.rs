//! What the generated modules of all languages describe, in the order in which they are written.

use std::collections::BTreeMap;

use annals_edn::Edn;
use annals_files::Type;

use super::text::{Names, pascal_case};
use crate::schema::definition::{DOC, Definition, Definitions, FUNCTION, MEMBERS, TARGET};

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
    pub composite: bool,
    /// A composite can be given only to identify its entity.
    pub writable: bool,
    /// For a reference, the name of its reverse attribute.
    pub reverse: Option<String>,
    /// For a reference to enumerated values, the name of their type.
    pub enumeration: Option<String>,
    /// For a reference to the entities of one namespace, the name of their type.
    pub target: Option<String>,
}

/// A field of a Go struct, or a component of a Java record.
pub struct Member<'a> {
    /// Its name in Pascal case, which is unique in its type.
    pub name: String,
    /// Its key in a pull.
    pub key: &'a str,
    pub doc: &'a str,
    pub value: Value<'a>,
    pub many: bool,
    /// Whether a transaction omits it, because the database derives it.
    pub read_only: bool,
}

/// The type of one value of a [`Member`].
pub enum Value<'a> {
    /// A reference has this form if its target is not known.
    Plain(&'a Type),
    Enum(&'a str),
    Entity(&'a str),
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
                field.target = target(definition, &entities);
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

    /// The attributes of `namespace`, and then the reverse references that lead to it. `id_name` is reserved.
    pub fn members(&self, namespace: &Namespace, id_name: &str) -> Vec<Member<'_>> {
        let (mut names, mut members) = (Names::without(&[id_name]), Vec::new());
        for field in self.fields_in(namespace) {
            let value = match (&field.enumeration, &field.target) {
                (Some(name), _) => Value::Enum(name),
                (None, Some(name)) => Value::Entity(name),
                (None, None) => Value::Plain(&field.value_type),
            };
            let (name, read_only) =
                (names.take(pascal_case(field.own_name())), field.composite || !field.writable);
            members.push(Member {
                name,
                key: &field.name,
                doc: &field.doc,
                value,
                many: field.many,
                read_only,
            });
        }
        for field in self.writable().filter(|field| field.target.as_ref() == Some(&namespace.type_name)) {
            let owner = self.entities.iter().find(|owner| owner.name == field.namespace);
            let (Some(owner), Some(key)) = (owner, &field.reverse) else { continue };
            let name = names.take(format!("{}By{}", pascal_case(&owner.name), pascal_case(field.own_name())));
            let value = Value::Entity(&owner.type_name);
            members.push(Member { name, key, doc: "", value, many: !field.component, read_only: true });
        }
        members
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
    fn own_name(&self) -> &str {
        own_name(&self.name)
    }

    fn built_in(name: &str, value_type: Type) -> Field {
        Field {
            name: name.to_owned(),
            namespace: "db".to_owned(),
            doc: String::new(),
            value_type,
            many: false,
            unique: false,
            component: false,
            composite: false,
            writable: true,
            reverse: None,
            enumeration: None,
            target: None,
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
            composite: attribute.composite,
            // As a key, a name with a leading underscore is a reverse attribute.
            writable: (!attribute.composite || attribute.unique.is_some()) && !ident.name().starts_with('_'),
            reverse: (value_type == Type::Ref).then_some(reverse),
            enumeration: None,
            target: None,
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
    let mut names = Names::default();
    let namespace = |(name, members): (String, _)| Namespace {
        type_name: names.take(pascal_case(&name) + suffix),
        name,
        members,
    };
    groups.into_iter().map(namespace).collect()
}

/// An ident without its namespace.
pub fn own_name(ident: &str) -> &str {
    ident.split_once('/').map_or(ident, |(_, name)| name)
}

/// The entities of a checked reference have its target attribute. By convention, those of `:order/lines` are otherwise in
/// the namespace `order.lines`, `order.line`, `lines` or `line`.
fn target(attribute: &Definition, entities: &[Namespace]) -> Option<String> {
    let (whole, own) = (attribute.ident.as_str().replace('/', "."), attribute.ident.name());
    let names = match attribute.get(TARGET).and_then(Edn::as_keyword).filter(|it| it.as_str() != "db/id") {
        Some(target) => vec![target.namespace().unwrap_or_default()],
        None => Vec::from_iter(
            [whole.as_str(), own].into_iter().flat_map(|it| [it, it.strip_suffix('s').unwrap_or(it)]),
        ),
    };
    let found = names.iter().find_map(|name| entities.iter().find(|namespace| namespace.name == *name))?;
    Some(found.type_name.clone())
}

/// A schema does not say what a reference refers to. By convention, the values of `:order/status` are in the namespace
/// `order.status` or `status`, which has no attributes.
fn enumeration(attribute: &Definition, enums: &[Namespace], entities: &[Namespace]) -> Option<String> {
    let names = [attribute.ident.as_str().replace('/', "."), attribute.ident.name().to_owned()];
    let found = names.iter().find_map(|name| enums.iter().find(|namespace| namespace.name == *name))?;
    entities.iter().all(|namespace| namespace.name != found.name).then(|| found.type_name.clone())
}
