//! Type resolution for numbers from languages that have only one number type.
//!
//! Such a number (`number_value`) is converted to the type of its attribute. Without an attribute, it becomes a long if
//! it is a whole number, and a double otherwise. Forms are modified in place, in linear time.

use std::ops::Range;
use std::sync::Arc;

use annals_db::identify::{keyword, slot_types};
use annals_db::{Attribute, Db, ValueType};
use annals_edn::{Edn, Node};
use bigdecimal::num_bigint::BigInt;
use bigdecimal::{BigDecimal, FromPrimitive};

use crate::value::{OPEN_NUMBER, float_node};

/// Resolves the types of untyped numbers, using the schema of a database if there is one.
#[derive(Clone, Copy)]
pub struct Numbers<'a> {
    db: Option<&'a Db>,
}

impl<'a> Numbers<'a> {
    /// Uses the schema of `db`.
    #[must_use]
    pub fn of(db: impl Into<Option<&'a Db>>) -> Numbers<'a> {
        Numbers { db: db.into() }
    }

    /// Whether a form contains an untyped number.
    #[must_use]
    pub fn are_in(form: &Edn) -> bool {
        match &form.node {
            Node::Tagged(tag, inner) => tag.as_str() == OPEN_NUMBER || Numbers::are_in(inner),
            Node::Vector(items) | Node::List(items) | Node::Set(items) => items.iter().any(Numbers::are_in),
            Node::Map(entries) => {
                entries.iter().any(|(key, value)| Numbers::are_in(key) || Numbers::are_in(value))
            }
            _ => false,
        }
    }

    /// Resolves the numbers in transaction data.
    pub fn in_forms(self, forms: &mut [Edn]) {
        for form in forms {
            match &mut form.node {
                Node::Map(entries) => self.in_entity(entries),
                Node::Vector(parts) | Node::List(parts) => self.in_operation(parts),
                _ => {}
            }
        }
    }

    /// Resolves the numbers in `[:db/add e a v]`, `[:db/retract e a v]` and `[:db/cas e a old new]`. The argument types
    /// of other functions are not known.
    fn in_operation(self, parts: &mut [Edn]) {
        let operation = parts.first().and_then(Edn::as_keyword);
        let about_facts = operation
            .is_some_and(|name| matches!(name.as_str(), "db/add" | "db/retract" | "db/cas" | "db.fn/cas"));
        let attribute = parts.get(2).filter(|_| about_facts).and_then(|form| self.attribute(form));
        for (at, part) in parts.iter_mut().enumerate() {
            self.in_value(attribute.filter(|_| at > 2), part);
        }
    }

    fn in_entity(self, entries: &mut [(Edn, Edn)]) {
        for (key, value) in entries {
            self.in_value(self.attribute(key), value);
        }
    }

    /// Resolves the numbers in index components. The components in the range `values` are values of the attribute among
    /// the components.
    pub fn in_components(self, forms: &mut [Edn], values: &Range<usize>) {
        let attribute = forms.iter().take(2).find_map(|form| self.attribute(form));
        for (at, form) in forms.iter_mut().enumerate() {
            self.in_value(attribute.filter(|_| values.contains(&at)), form);
        }
    }

    /// Resolves the numbers in a lookup ref, `[attribute value]`.
    pub fn in_reference(self, parts: &mut [Edn]) {
        if let [attribute, value] = parts {
            self.in_value(self.attribute(attribute), value);
        }
    }

    /// Resolves the numbers in one or more values of `attribute`, or in a value without an attribute.
    pub fn in_value(self, attribute: Option<&Attribute>, form: &mut Edn) {
        let ty = attribute.and_then(|attribute| attribute.value_type);
        match &mut form.node {
            Node::Tagged(tag, inner) if tag.as_str() == OPEN_NUMBER => {
                if let Node::Double(x) = inner.node {
                    form.node = typed(ty, x);
                }
            }
            Node::Tagged(_, inner) => self.in_value(None, inner),
            Node::Map(entries) => self.in_entity(entries),
            Node::Vector(items) | Node::List(items) if self.is_reference(items) => self.in_reference(items),
            Node::Vector(items) | Node::List(items) | Node::Set(items) => {
                let is_tuple =
                    ty == Some(ValueType::Tuple) && !items.iter().any(|item| item.as_seq().is_some());
                let types = attribute.filter(|_| is_tuple).zip(self.db);
                match types.and_then(|(attribute, db)| slot_types(db, attribute, items.len())) {
                    Some(types) => {
                        items.iter_mut().zip(types).for_each(|(slot, ty)| in_slot(ty, slot));
                    }
                    None => items.iter_mut().for_each(|item| self.in_value(attribute, item)),
                }
            }
            _ => {}
        }
    }

    /// A lookup ref: a unique attribute and its value.
    fn is_reference(self, items: &[Edn]) -> bool {
        let [Edn { node: Node::Keyword(_), .. }, _] = items else { return false };
        self.attribute(&items[0]).is_some_and(|attribute| attribute.unique.is_some())
    }

    fn attribute(self, form: &Edn) -> Option<&'a Attribute> {
        self.db?.schema().attribute_of(&keyword(form)?).map(|attribute| &**attribute)
    }
}

fn in_slot(ty: ValueType, slot: &mut Edn) {
    if let Node::Tagged(tag, inner) = &slot.node
        && let (OPEN_NUMBER, Node::Double(x)) = (tag.as_str(), &inner.node)
    {
        slot.node = typed(Some(ty), *x);
    }
}

fn typed(ty: Option<ValueType>, x: f64) -> Node {
    let is_whole = x.fract() == 0.0;
    match ty {
        Some(ValueType::Double) => Node::Double(x),
        Some(ValueType::Float) => float_node(x as f32),
        Some(ValueType::BigInt) if is_whole && let Some(x) = BigInt::from_f64(x) => Node::BigInt(Arc::new(x)),
        // As many digits as tell it from other doubles, not all that it has.
        Some(ValueType::BigDec) if let Ok(x) = x.to_string().parse::<BigDecimal>() => {
            Node::BigDec(Arc::new(x))
        }
        // The bound is a double of its own, the greatest long is not.
        _ if is_whole && (-(2_f64.powi(63))..2_f64.powi(63)).contains(&x) => Node::Long(x as i64),
        _ => Node::Double(x),
    }
}

#[cfg(test)]
mod tests {
    use annals_db::{Context, Incarnation, Limits, NoFunctions, Options, transact};
    use annals_edn::read_one;

    use super::*;

    const SCHEMA: &str = "[
      {:db/ident :m/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
      {:db/ident :m/double :db/valueType :db.type/double :db/cardinality :db.cardinality/many}
      {:db/ident :m/float :db/valueType :db.type/float :db/cardinality :db.cardinality/one}
      {:db/ident :m/decimal :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}
      {:db/ident :m/big :db/valueType :db.type/bigint :db/cardinality :db.cardinality/one}
      {:db/ident :m/pair :db/valueType :db.type/tuple :db/tupleTypes [:db.type/long :db.type/double]
       :db/cardinality :db.cardinality/one}
      {:db/ident :m/next :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}]";

    fn db() -> Db {
        let db = Db::empty(Incarnation(1), Options::default());
        let context = Context {
            now: 0,
            limits: Limits::default(),
            functions: &NoFunctions,
            client_id: None,
            request_hash: 0,
        };
        let body = transact(&db, &read_one(SCHEMA).expect("it reads"), &context).expect("a schema");
        db.apply(&body).expect("it applies")
    }

    #[test]
    fn a_number_takes_the_type_of_its_attribute() {
        let db = db();
        for (given, taken) in [
            ("{:m/id 2.0 :m/double 2.0}", "{:m/id 2 :m/double 2.0}"),
            ("{:m/double [1.0 2.5]}", "{:m/double [1.0 2.5]}"),
            ("{:m/float 0.1 :m/decimal 9.5 :m/big 3.0}", "{:m/float #float 0.1 :m/decimal 9.5M :m/big 3N}"),
            ("{:m/pair [1.0 1.0]}", "{:m/pair [1 1.0]}"),
            ("{:m/next [{:m/double 1.0} [:m/id 7.0] 5.0]}", "{:m/next [{:m/double 1.0} [:m/id 7] 5]}"),
            ("[:db/add 1.0 :m/double 1.0]", "[:db/add 1 :m/double 1.0]"),
            ("[:db/cas [:m/id 1.0] :m/double 1.0 2.0]", "[:db/cas [:m/id 1] :m/double 1.0 2.0]"),
            ("[:my/function 1.0 1.5 [2.0]]", "[:my/function 1 1.5 [2]]"),
            ("{:m/id 1.5 :unknown/attribute 1e300}", "{:m/id 1.5 :unknown/attribute 1e300}"),
        ] {
            let mut forms = [open(read_one(given).expect(given))];
            Numbers::of(&db).in_forms(&mut forms);
            assert_eq!(forms[0], read_one(taken).expect(taken), "{given} became {}", forms[0]);
        }
    }

    /// Every double as a number without a type.
    fn open(form: Edn) -> Edn {
        let all = |items: Vec<Edn>| items.into_iter().map(open).collect();
        match form.node {
            Node::Double(x) => Edn::tagged(OPEN_NUMBER, Edn::double(x)),
            Node::Vector(items) => Edn::vector(all(items)),
            Node::Map(entries) => {
                Edn::map(entries.into_iter().map(|(key, value)| (open(key), open(value))).collect())
            }
            node => Edn::new(node),
        }
    }
}
