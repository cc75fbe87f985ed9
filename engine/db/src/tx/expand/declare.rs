//! `[:db/declare {:db/ident name …}]`: installs an attribute or an enumerated value unless its name resolves.
//!
//! Applications send it at startup, so an instance that predates a schema change must not undo that change. It never
//! alters an attribute except to index it, and it is rejected if the attribute would not behave as declared.

use annals_edn::{Code, Edn, Error, Keyword, Node};

use super::Expander;
use super::map::is_key;
use super::place::key_ident;
use crate::Result;
use crate::datoms::range::{Batch, Columns, Range};
use crate::datoms::value::Value;
use crate::identify::{keyword, show};
use crate::schema::bootstrap::attr;
use crate::schema::references::OnDelete;
use crate::schema::{Attribute, TupleKind};
use crate::transaction::REFERENCE_PROPERTIES;
use crate::tx::op::{Object, Subject};

/// The properties that determine what reads and writes of an attribute do.
const BEHAVIOR: [&str; 7] = [
    "db/valueType",
    "db/cardinality",
    "db/unique",
    "db/isComponent",
    "db/tupleType",
    "db/tupleTypes",
    "db/tupleAttrs",
];
/// The properties that change between releases of an application, so that neither keeping nor replacing them is safe.
const CODE: [&str; 4] = ["db/fn", "db.entity/attrs", "db.entity/preds", "db.entity/always"];
const APPLY: &str = "change the schema with 'annals schema apply'";

impl Expander<'_> {
    pub(super) fn declare(&mut self, form: &Edn, args: &[Edn]) -> Result<()> {
        let entries = match args {
            [Edn { node: Node::Map(entries), .. }] => &entries[..],
            _ => &[],
        };
        let property = |name: &str| entries.iter().find(|(key, _)| is_key(key, name)).map(|(_, value)| value);
        let Some(ident) =
            property("db/ident").and_then(Edn::as_keyword).filter(|_| property("db/id").is_none())
        else {
            let message =
                format!("a declaration takes one map with a :db/ident and no :db/id, got {}", show(form));
            return Err(Error::new(Code::NotTransactionData, message).at(form.span));
        };
        if CODE.into_iter().any(|name| property(name).is_some()) {
            let message = format!("cannot declare {ident}: it is a stored function or an entity spec");
            return Err(Error::new(Code::NotTransactionData, message).at(form.span).hint(APPLY));
        }
        let Some(attribute) = self.schema.attribute_of(ident) else {
            if self.schema.entid(ident).is_some() {
                let Some(cardinality) = property("db/cardinality") else { return Ok(()) };
                let message = format!(
                    "cannot declare the attribute {ident}: that is or was the name of another entity"
                );
                return Err(Error::new(Code::InvalidInstallAttribute, message)
                    .at(cardinality.span)
                    .hint(APPLY));
            }
            property("db/tupleAttrs").map_or(Ok(()), |members| self.check_unused(ident, members))?;
            return self.map(entries).map(drop);
        };
        for name in BEHAVIOR {
            property(name).map_or(Ok(()), |value| self.check_property(attribute, name, value))?;
        }
        self.check_reference(attribute, REFERENCE_PROPERTIES.map(property))?;
        if property("db/index").and_then(Edn::as_bool) == Some(true) && !attribute.in_avet() {
            let index = self.schema.attribute(attr::INDEX).expect("it is built in");
            self.push(Subject::Id(attribute.id.entity()), index, Object::Value(Value::Boolean(true)), true)?;
        }
        Ok(())
    }

    /// Existing entities would have no value for a new composite.
    fn check_unused(&self, composite: &Keyword, members: &Edn) -> Result<()> {
        for member in members.as_seq().unwrap_or_default().iter().filter_map(|member| self.installed(member))
        {
            let mut batch = Batch::new(member.value_type);
            if self.db.scan(&Range::attr(member.id), Columns::E).next(&mut batch)? && batch.rows > 0 {
                let message = format!(
                    "cannot declare the composite {composite}: {} has values, which need a backfill",
                    member.ident
                );
                let error = Error::new(Code::InvalidInstallAttribute, message).with("attribute", composite);
                return Err(error.at(members.span).hint(APPLY));
            }
        }
        Ok(())
    }

    fn check_property(&mut self, attribute: &Attribute, name: &str, declared: &Edn) -> Result<()> {
        let property = self.attribute(&Edn::keyword(name))?;
        let holds = match (&attribute.tuple, property.id) {
            (_, attr::IS_COMPONENT) => declared.as_bool() == Some(attribute.component),
            (Some(TupleKind::Composite(members)), attr::TUPLE_ATTRS) => {
                let named = declared.as_seq().unwrap_or_default().iter();
                named.map(|member| Some(self.installed(member)?.id)).eq(members.iter().copied().map(Some))
            }
            _ => match self.object(property, declared)? {
                Object::Value(v) => {
                    self.whole.holds(attribute.id.entity(), property.id, &v.as_ref())?.is_some()
                }
                Object::Temp(_) | Object::Tuple(_) => false,
            },
        };
        if holds { Ok(()) } else { Err(differs(attribute, name, declared)) }
    }

    /// A former name of the target is as good as its current one.
    fn check_reference(&self, attribute: &Attribute, declared: [Option<&Edn>; 2]) -> Result<()> {
        let rule = self.schema.reference_rule(attribute.id);
        let [target, on_delete] = declared.map(|value| value.and_then(keyword));
        let holds = [
            rule.is_some_and(|rule| {
                target.and_then(|name| self.schema.reference_target(&name)) == Some(rule.target)
            }),
            rule.is_some_and(|rule| on_delete.and_then(|name| OnDelete::of(&name)) == Some(rule.on_delete)),
        ];
        match (0..holds.len()).find_map(|at| Some((at, declared[at].filter(|_| !holds[at])?))) {
            Some((at, value)) => Err(differs(attribute, REFERENCE_PROPERTIES[at], value)),
            None => Ok(()),
        }
    }

    fn installed(&self, name: &Edn) -> Option<&Attribute> {
        self.schema.attribute_of(&key_ident(name)?).map(|attribute| &**attribute)
    }
}

fn differs(attribute: &Attribute, property: &str, declared: &Edn) -> Error {
    let message = format!(
        "{} is declared with :{property} {}, which it does not have",
        attribute.ident,
        show(declared)
    );
    Error::new(Code::InvalidAlterAttribute, message)
        .at(declared.span)
        .with("attribute", &attribute.ident)
        .hint(format!("correct the declaration, or {APPLY}"))
}
