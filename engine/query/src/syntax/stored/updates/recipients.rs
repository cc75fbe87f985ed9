//! The entities that a template passes the operands of an update to.
//!
//! A debit that all rows compute alike looks like a counter. It is not one if each row gives the amount to another entity,
//! whether in a nested call or in a plain fact. A total over the rows accounts for all of them, so the values that it is
//! computed from do not count as its amount.

use annals_edn::{Edn, Keyword, Node, Symbol};

use super::{DataFlow, Derivation, Operands, is_nested_call, variables_of};
use crate::syntax::parse::variable;

/// A value that tells the entities of a form apart. It is sufficient if its attribute is a unique identity.
#[derive(Clone)]
pub(crate) struct Key<Variable> {
    pub(crate) attribute: Option<Keyword>,
    pub(crate) variables: Vec<Variable>,
}

/// The keys of one entity in a template.
pub(crate) type Recipient<Variable> = Vec<Key<Variable>>;

/// Whether a variable or a constant has one of the operands in question.
type IsOperand<'a> = &'a dyn Fn(&Edn) -> bool;

impl DataFlow<'_> {
    /// Whether `operands` include a sum over rows, or a function of a whole list whose elements are rows.
    pub(super) fn is_total(&self, operands: &Operands<'_>) -> bool {
        let is_list = |var: &Symbol| {
            self.derivations.iter().any(|other| other.position.is_some() && other.inputs.contains(var))
        };
        self.derivations_of(operands).any(|derivation| {
            derivation.is_sum || (derivation.position.is_none() && derivation.inputs.iter().any(is_list))
        })
    }

    /// The variables that are combined with the old value of `attribute`, without what they are computed from.
    pub(super) fn direct_operands(
        &self,
        operands: &Operands<'_>,
        attribute: Option<&Keyword>,
    ) -> Vec<&Symbol> {
        let is_state = |var: &Symbol| self.depends_on_state(var, operands, attribute);
        let steps = self.derivations_of(operands).filter(|step| step.outputs.iter().any(is_state));
        steps.flat_map(|step| &step.inputs).filter(|input| !is_state(input)).collect()
    }

    /// Whether `var` is computed from the old or the new value of the update of `attribute` that has `operands`.
    fn depends_on_state(&self, var: &Symbol, operands: &Operands<'_>, attribute: Option<&Keyword>) -> bool {
        let old = operands.lookups.iter().filter(|it| it.attribute.is_none() || it.attribute == attribute);
        let mut states = old.map(|lookup| lookup.value).chain(operands.visited.first().copied());
        let mut own = Operands::default();
        self.trace(var, &[], &mut own);
        states.any(|state| own.visited.contains(&state))
    }

    /// The entities to which `forms` pass one of `given`, or a value computed from it.
    /// `given` are the `operands` of an update of `attribute` other than its old value. `row` has the variables of the
    /// template.
    pub(super) fn recipients(
        &self,
        forms: &[Edn],
        row: &[Symbol],
        operands: &Operands<'_>,
        attribute: Option<&Keyword>,
        given: &[&Symbol],
    ) -> Vec<Recipient<Symbol>> {
        let mut amounts = Vec::from_iter(self.derivations_of(operands).flat_map(|it| &it.numbers));
        // That is the step of a counter, and says nothing about another 1 in the template.
        amounts.retain(|number| !matches!(number.node, Node::Long(-1..=1)));
        let is_operand = |form: &Edn| {
            let Some(var) = variable(form) else { return amounts.contains(&form) };
            // The rows of a counter do share its value, as the lines of an order share its number.
            self.carries(var, given, &mut Vec::new()) && !self.depends_on_state(var, operands, attribute)
        };
        let mut found = Vec::new();
        forms.iter().for_each(|form| add_recipients(form, &is_operand, &mut found));
        for key in found.iter_mut().flatten() {
            // A variable of `:new` is not part of a row, and stands for another entity in each.
            if key.variables.iter().any(|var| !row.contains(var) && self.param_of(var).is_none()) {
                key.variables = row.to_vec();
            }
            for var in &key.variables.clone() {
                let mut own = Operands::default();
                self.trace(var, &[], &mut own);
                key.variables.extend(own.sources.into_iter().chain(self.list_positions(var)).cloned());
            }
        }
        found
    }

    /// Whether `var` is one of `given`, or is computed from one. The elements of a list are not: `(range ?n)` does not
    /// pass `?n` on.
    fn carries<'s>(&'s self, var: &'s Symbol, given: &[&Symbol], visited: &mut Vec<&'s Symbol>) -> bool {
        if given.contains(&var) {
            return true;
        }
        if visited.contains(&var) || self.position_of(var).is_some() || self.param_of(var).is_some() {
            return false;
        }
        visited.push(var);
        let steps = self.derivations.iter().filter(|step| step.outputs.contains(var));
        steps.flat_map(|step| &step.inputs).any(|input| self.carries(input, given, visited))
    }

    fn derivations_of(&self, operands: &Operands<'_>) -> impl Iterator<Item = &Derivation> {
        self.derivations.iter().filter(|it| it.outputs.iter().any(|var| operands.visited.contains(&var)))
    }
}

fn add_recipients(form: &Edn, is_operand: IsOperand<'_>, found: &mut Vec<Recipient<Symbol>>) {
    let Some([operation, arguments @ ..]) = form.as_seq() else {
        return add_of_maps(form, &[], is_operand, found);
    };
    let name = operation.as_keyword().map_or("", Keyword::as_str);
    let entity = match (name, arguments) {
        _ if is_nested_call(form) && has_operand(form, is_operand) => form,
        ("db/add" | "db/cas" | "db.fn/cas" | "db/patch", [entity, .., value])
            if has_operand(value, is_operand) =>
        {
            entity
        }
        _ => return,
    };
    found.push(vec![Key { attribute: None, variables: variables_of(entity) }]);
}

/// Without `:db/id`, the entities of a map are told apart by its `owners`, which are the maps around it, and by all its
/// values except the entities that it describes in turn.
fn add_of_maps(
    form: &Edn,
    owners: &[Recipient<Symbol>],
    is_operand: IsOperand<'_>,
    found: &mut Vec<Recipient<Symbol>>,
) {
    let Some(entries) = form.as_map() else {
        let items = form.as_seq().unwrap_or_default();
        return items.iter().for_each(|item| add_of_maps(item, owners, is_operand, found));
    };
    let (nested, own): (Vec<_>, Vec<_>) = entries.iter().partition(|(_, value)| describes_entity(value));
    let key_of = |(attribute, value): &&(Edn, Edn)| Key {
        attribute: attribute.as_keyword().cloned(),
        variables: variables_of(value),
    };
    let (id, values): (Vec<_>, Vec<_>) =
        own.iter().partition(|(key, _)| key.as_keyword().is_some_and(|key| key.as_str() == "db/id"));
    let identity = match id.first() {
        Some(id) => vec![vec![key_of(id)]],
        None => [owners, &[values.iter().map(key_of).collect()]].concat(),
    };
    for (_, value) in nested {
        add_of_maps(value, &identity, is_operand, found);
    }
    if values.iter().any(|(_, value)| has_operand(value, is_operand)) {
        found.extend(identity);
    }
}

/// A single map with one entry is only a reference.
fn describes_entity(form: &Edn) -> bool {
    form.as_map().is_some_and(|entries| entries.len() > 1)
        || form.as_seq().unwrap_or_default().iter().any(|item| item.as_map().is_some())
}

fn has_operand(form: &Edn, is_operand: IsOperand<'_>) -> bool {
    let values = form.as_map().unwrap_or_default().iter().map(|(_, value)| value);
    let mut parts = form.as_seq().unwrap_or_default().iter().chain(values);
    is_operand(form) || parts.any(|part| has_operand(part, is_operand))
}
