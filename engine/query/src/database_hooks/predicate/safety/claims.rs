//! The types that claims must have where they are used.
//!
//! A value of another type equals nothing and sorts before or after everything. That is harmless where the predicate
//! needs a match, but grants access under a negation and in a comparison. If the right type is known in advance, the
//! claim is checked once per request. Otherwise the clause gets a guard.

use annals_db::{Actor, AttrId, Attribute, Db, Schema, Value, ValueType};

use super::flow::{Atom, CallResult, Flow, Form, Site, Values, is_identity, slot_types};
use super::guards::{Guard, Guards};
use crate::functions::Function;
use crate::functions::policies::{are_comparable, are_comparable_types, keys};
use crate::syntax::ast::{Binding, VarId};
use crate::values::datum::{Datum, show};
use crate::values::identify;

/// The uses of the claims of one predicate.
pub(super) struct ClaimTypes {
    requirements: Vec<Requirement>,
    /// the claims whose type matters, but cannot be checked
    unchecked: Vec<VarId>,
}

/// One use of a fixed variable that is computed from a claim.
struct Requirement {
    var: VarId,
    expected: Expected,
    /// a mismatch could make the predicate true
    is_critical: bool,
    type_tests: Vec<(Function, VarId)>,
}

#[derive(Clone, Copy)]
enum Expected {
    /// Comparable with this operand.
    Like(Operand, Relation),
    /// An entity id, an ident or a lookup ref.
    Identifier,
    /// A set or a map whose keys can equal this operand.
    Keyed(Operand),
    /// A key of the sets or maps in this fixed variable.
    KeyOf(VarId),
    /// A tuple whose slots have the types of this attribute.
    Tuple(AttrId),
    Collection,
    Boolean,
    /// Anything that is not a boolean written as a string.
    Condition,
}

/// What a claim is compared with.
#[derive(Clone, Copy)]
enum Operand {
    Type(ValueType),
    Fixed(VarId),
    Unknown,
}

/// How two values are compared.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Relation {
    Equality,
    Order,
}

struct Collector<'a> {
    flow: &'a Flow,
    schema: &'a Schema,
    guards: &'a mut Guards,
    types: ClaimTypes,
}

impl ClaimTypes {
    /// Collects the requirements of `flow`, and adds the guards for those that depend on stored values.
    pub(super) fn of(flow: &Flow, schema: &Schema, guards: &mut Guards) -> ClaimTypes {
        let types = ClaimTypes { requirements: Vec::new(), unchecked: Vec::new() };
        let mut collector = Collector { flow, schema, guards, types };
        flow.atoms.iter().for_each(|atom| collector.atom(atom));
        flow.results.iter().for_each(|result| collector.tests(result));
        collector.types
    }

    /// False if a claim has a type with which it could wrongly grant access.
    pub(super) fn admit(&self, flow: &Flow, db: &Db, actor: Option<&Actor>, inputs: &[Datum]) -> bool {
        let mut critical = self.requirements.iter().filter(|requirement| requirement.is_critical).peekable();
        critical.peek().is_none() || {
            let values = flow.values(actor, inputs);
            critical.all(|requirement| requirement.mismatch(db, &values).is_none())
        }
    }

    /// A message for each claim that has the wrong type.
    pub(super) fn mismatches(&self, flow: &Flow, db: &Db, values: &Values) -> Vec<String> {
        let message = |requirement: &Requirement| {
            let value = requirement.mismatch(db, values)?;
            let effect =
                if requirement.is_critical { "the predicate is false" } else { "it matches nothing" };
            let (name, expected) =
                (flow.var(requirement.var).describe(), requirement.expected.describe(values));
            Some(format!("{name} must be {expected}, but the claim gives it {}, so {effect}", show(value)))
        };
        let unchecked = self.unchecked.iter().map(|var| {
            format!(
                "the type of {} cannot be checked, because it is compared with the values of any attribute; select \
                 the attribute next to the comparison",
                flow.var(*var).describe()
            )
        });
        self.requirements.iter().filter_map(message).chain(unchecked).collect()
    }
}

impl Requirement {
    fn mismatch<'v>(&self, db: &Db, values: &'v Values) -> Option<&'v Datum> {
        let used = values.guarded(self.var, &self.type_tests);
        used.into_iter().find(|value| !self.expected.accepts(db, value, values))
    }
}

impl Expected {
    fn accepts(self, db: &Db, value: &Datum, values: &Values) -> bool {
        match (self, value) {
            (Expected::Like(operand, relation), _) => operand.accepts(value, relation, values),
            (Expected::Identifier, Datum::Value(value)) => is_identifier(db, value),
            (Expected::Keyed(operand), _) => keys(value)
                .is_some_and(|keys| keys.iter().all(|key| operand.accepts(key, Relation::Equality, values))),
            (Expected::KeyOf(var), _) => {
                let keys: Vec<Datum> = values.of(var).iter().filter_map(keys).flatten().collect();
                is_like_any(value, &keys, Relation::Equality)
            }
            (Expected::Tuple(a), Datum::Value(Value::Tuple(slots))) => {
                let types = db.schema().attribute(a).map(|a| slot_types(db.schema(), a)).unwrap_or_default();
                let mut pairs = slots.iter().zip(types).filter_map(|(slot, ty)| slot.as_ref().zip(ty));
                pairs.all(|(slot, ty)| Relation::Equality.relates(slot.value_type(), ty))
            }
            (Expected::Collection, _) => value.items().is_some(),
            (Expected::Condition, Datum::Value(Value::String(text))) => {
                !["true", "false"].iter().any(|word| text.eq_ignore_ascii_case(word))
            }
            (Expected::Condition, _) | (Expected::Boolean, Datum::Nil | Datum::Value(Value::Boolean(_))) => {
                true
            }
            (Expected::Identifier | Expected::Tuple(_) | Expected::Boolean, _) => false,
        }
    }

    fn describe(self, values: &Values) -> String {
        let like = |others: &[Datum]| others.first().map_or_else(String::new, show);
        match self {
            Expected::Like(Operand::Type(ValueType::Ref), _) => "an entity id".to_owned(),
            Expected::Like(Operand::Type(ty), _) => format!("of the type {}", ty.name()),
            Expected::Like(Operand::Fixed(var), _) => format!("of the same type as {}", like(values.of(var))),
            Expected::Like(Operand::Unknown, _) => "a value".to_owned(),
            Expected::Identifier => "an entity id, an existing ident or a lookup ref".to_owned(),
            Expected::Keyed(Operand::Type(ty)) => format!("a set of values of the type {}", ty.name()),
            Expected::Keyed(_) => "a set of values like the one sought".to_owned(),
            Expected::KeyOf(var) => format!("of the same type as the keys of {}", like(values.of(var))),
            Expected::Tuple(_) => "a tuple of the types that its attribute has".to_owned(),
            Expected::Collection => "a collection".to_owned(),
            Expected::Boolean | Expected::Condition => "a boolean".to_owned(),
        }
    }
}

impl Operand {
    fn of(flow: &Flow, var: VarId) -> Operand {
        match flow.var(var) {
            variable if variable.is_fixed => Operand::Fixed(var),
            variable => variable.value_type().map_or(Operand::Unknown, Operand::Type),
        }
    }

    fn accepts(self, value: &Datum, relation: Relation, values: &Values) -> bool {
        match self {
            Operand::Type(ty) => type_of(value).is_some_and(|own| relation.relates(own, ty)),
            Operand::Fixed(var) => is_like_any(value, values.of(var), relation),
            Operand::Unknown => *value != Datum::Nil,
        }
    }
}

impl Relation {
    /// How a function compares its arguments, if it does.
    pub(super) fn of(function: Function) -> Option<Relation> {
        match function.name() {
            "=" | "not=" | ".equals" | "distinct?" => Some(Relation::Equality),
            "<" | "<=" | ">" | ">=" | "compare" | ".compareTo" | "min" | "max" => Some(Relation::Order),
            _ => None,
        }
    }

    /// Whether the result of comparing values of these types depends on the values.
    fn relates(self, x: ValueType, y: ValueType) -> bool {
        are_comparable_types(x, y, self == Relation::Order)
    }
}

impl Collector<'_> {
    fn atom(&mut self, Atom { form, site }: &Atom) {
        match form {
            Form::Pattern { terms: [e, a, v, tx], attribute } => {
                for var in [e, a, tx] {
                    self.require(*var, Expected::Identifier, site.is_negative, site);
                }
                let operand = attribute.as_ref().and_then(|a| a.value_type).map(Operand::Type);
                match operand {
                    Some(Operand::Type(ValueType::Ref)) => {
                        self.require(*v, Expected::Identifier, site.is_negative, site);
                    }
                    Some(Operand::Type(ValueType::Tuple)) => {
                        attribute.iter().for_each(|attribute| self.tuple(*v, attribute, site));
                    }
                    // A guard would turn the lookup into a scan.
                    Some(Operand::Type(ValueType::String)) if self.arguments(*v, &["str"]).is_some() => {}
                    None if self.flow.var(*a).literal.is_none() => {}
                    _ => {
                        let like = (operand.unwrap_or(Operand::Unknown), Relation::Equality);
                        self.compare(*v, like, (site.is_negative, Guard::Result(0)), site);
                    }
                }
            }
            Form::Call { function, args, result, is_predicate } => {
                self.conditions(*function, args, (result, *is_predicate), site);
                self.call(*function, args, *is_predicate, site);
            }
            Form::Opaque(_) => {}
        }
    }

    /// Adds the value that a pattern seeks in a tuple attribute.
    fn tuple(&mut self, var: VarId, attribute: &Attribute, site: &Site) {
        let Some(slots) = self.arguments(var, &["tuple", "vector"]) else {
            self.require(var, Expected::Tuple(attribute.id), site.is_negative, site);
            let like = (Operand::Type(ValueType::Tuple), Relation::Equality);
            return self.compare(var, like, (site.is_negative, Guard::Result(0)), site);
        };
        for (slot, ty) in slots.into_iter().zip(slot_types(self.schema, attribute)) {
            let like = Expected::Like(ty.map_or(Operand::Unknown, Operand::Type), Relation::Equality);
            self.require(slot, like, site.is_negative, site);
        }
    }

    /// The arguments of a call of one of `functions` that binds `var`.
    fn arguments(&self, var: VarId, functions: &[&str]) -> Option<Vec<VarId>> {
        self.flow.atoms.iter().find_map(|atom| match &atom.form {
            Form::Call { function, args, result, .. }
                if *result == Binding::Scalar(var) && functions.contains(&function.name()) =>
            {
                Some(args.clone())
            }
            _ => None,
        })
    }

    fn call(&mut self, function: Function, args: &[VarId], is_predicate: bool, site: &Site) {
        // Whether the predicate can become true because the call is false, or because it is true.
        let (if_false, if_true) = (site.is_negative || !is_predicate, site.is_positive || !is_predicate);
        let flow = self.flow;
        let operand = |var: &VarId| Operand::of(flow, *var);
        match (function.name(), args, Relation::of(function)) {
            (name, _, Some(relation)) => {
                let is_critical = match name {
                    "=" | ".equals" => if_false,
                    "not=" | "distinct?" => if_true,
                    _ => true,
                };
                for (x, y) in
                    args.iter().flat_map(|x| args.iter().map(move |y| (x, y))).filter(|(x, y)| x != y)
                {
                    // The values of all attributes differ in type, whatever the claim.
                    let is_any_value = self.flow.var(*y).is_any_value && !site.is_attribute_named;
                    if relation == Relation::Order || !is_any_value {
                        let how = if relation == Relation::Order { "order" } else { "equality" };
                        self.compare(*x, (operand(y), relation), (is_critical, Guard::Arguments(how)), site);
                    } else if is_critical && flow.var(*x).is_claim {
                        self.types.unchecked.push(*x);
                    }
                }
            }
            ("contains?", [keyed, key], _) => {
                let (key_operand, keyed_is_fixed) = (operand(key), self.flow.var(*keyed).is_fixed);
                // A vector or a string would be searched for a position.
                self.require(*keyed, Expected::Keyed(Operand::Unknown), true, site);
                self.require(*keyed, Expected::Keyed(key_operand), if_false, site);
                if keyed_is_fixed {
                    self.require(*key, Expected::KeyOf(*keyed), if_false, site);
                }
                let is_decided = keyed_is_fixed && !matches!(key_operand, Operand::Unknown);
                let has_claim = flow.var(*keyed).is_claim || flow.var(*key).is_claim;
                if if_false && has_claim && !is_decided {
                    match flow.var(*key).is_any_value && !site.is_attribute_named {
                        true => self.types.unchecked.push(*keyed),
                        false => self.guards.add(site, Guard::Arguments("key")),
                    }
                }
            }
            ("get", [keyed, key, default @ ..], _) => {
                let is_critical = site.is_negative || !default.is_empty();
                self.require(*keyed, Expected::Collection, is_critical, site);
                if self.flow.var(*keyed).is_fixed {
                    self.require(*key, Expected::KeyOf(*keyed), is_critical, site);
                }
            }
            ("true?" | "false?", [flag], _) => self.require(*flag, Expected::Boolean, if_false, site),
            _ => {}
        }
    }

    /// Adds the values that are used as conditions, where any string is true.
    fn conditions(&mut self, function: Function, args: &[VarId], result: (&Binding, bool), site: &Site) {
        let (result, is_predicate) = result;
        let tested = match function.name() {
            "not" | "boolean" | "if" | "if-not" | "when" | "when-not" => &args[..args.len().min(1)],
            name if is_predicate && (is_identity(function) || matches!(name, "and" | "or")) => args,
            _ => &[],
        };
        for var in tested.iter().copied().chain(result.vars().filter(|_| is_predicate)) {
            // An argument is never missing here, so testing it makes sense only for a boolean.
            let is_argument = self.flow.inputs.contains(&var);
            self.require(var, if is_argument { Expected::Boolean } else { Expected::Condition }, true, site);
        }
    }

    /// Guards the variables of a binding form that are already bound, which makes it a comparison.
    fn tests(&mut self, CallResult { args, binding, returned, site }: &CallResult) {
        let has_claim = args.iter().any(|arg| self.flow.var(*arg).is_claim);
        for (number, var) in binding.vars().enumerate().filter(|(_, var)| !returned.contains(var)) {
            let variable = self.flow.var(var);
            let is_typed = !variable.is_any_value || site.is_attribute_named;
            if site.is_negative
                && variable.is_bound_above(site.depth)
                && is_typed
                && (has_claim || variable.is_claim)
            {
                self.guards.add(site, Guard::Result(number));
            }
        }
    }

    fn compare(
        &mut self,
        var: VarId,
        (other, relation): (Operand, Relation),
        (is_critical, guard): (bool, Guard),
        site: &Site,
    ) {
        let variable = self.flow.var(var);
        // The query resolves what it compares with a reference. Where a mistake would grant access, only an id is trusted.
        let expected = match (other, relation) {
            (Operand::Type(ValueType::Ref), Relation::Equality) if !is_critical => Expected::Identifier,
            _ => Expected::Like(other, relation),
        };
        self.require(var, expected, is_critical, site);
        let is_decided = variable.is_fixed && !matches!(other, Operand::Unknown);
        if variable.is_claim && is_critical && !is_decided {
            self.guards.add(site, guard);
        }
    }

    fn require(&mut self, var: VarId, expected: Expected, is_critical: bool, site: &Site) {
        if self.flow.var(var).is_claim && self.flow.var(var).is_fixed {
            self.types.requirements.push(Requirement {
                var,
                expected,
                is_critical,
                type_tests: site.guards.clone(),
            });
        }
    }
}

/// The type of a value that can be stored.
fn type_of(datum: &Datum) -> Option<ValueType> {
    datum.value().map(Value::value_type)
}

/// Whether `value` is comparable with one of `others`, or there is nothing to compare it with.
fn is_like_any(value: &Datum, others: &[Datum], relation: Relation) -> bool {
    let is_like = |other: &Datum| are_comparable(value, other, relation == Relation::Order);
    let mut others = others.iter().filter(|other| **other != Datum::Nil).peekable();
    others.peek().is_none() || others.any(is_like)
}

fn is_identifier(db: &Db, value: &Value) -> bool {
    match value {
        Value::Ref(_) | Value::Long(_) | Value::BigInt(_) => true,
        // Under a negation, a misspelt ident would exclude nothing.
        Value::Keyword(_) | Value::Symbol(_) | Value::String(_) => {
            identify::entity(db, &value.clone().into()).is_ok_and(|found| found.is_some())
        }
        Value::Tuple(slots) => match &**slots {
            [Some(Value::Keyword(ident)), Some(key)] => {
                match db.schema().attribute_of(ident).and_then(|attribute| attribute.value_type) {
                    Some(ValueType::Ref) => is_identifier(db, key),
                    ty => ty.is_some_and(|ty| Relation::Equality.relates(ty, key.value_type())),
                }
            }
            _ => false,
        },
        _ => false,
    }
}
