//! The entities that a template passes the operands of an update to.
//!
//! A debit that all rows compute alike looks like a counter. It is not one if each row gives the amount to another entity,
//! whether in a nested call or in a plain fact. A total over the rows accounts for all of them, so the values that it is
//! computed from do not count as its amount.

use annals_edn::{Edn, Keyword, Node, Symbol};

use super::{DataFlow, Derivation, Operands, is_nested_call, variables_of};
use crate::syntax::parse::variable;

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

    /// The variables that tell apart the entities to which `forms` pass one of `given`, or a value computed from it.
    /// `given` are the `operands` of an update of `attribute` other than its old value. `row` has the variables of the
    /// template.
    pub(super) fn recipients(
        &self,
        forms: &[Edn],
        row: &[Symbol],
        operands: &Operands<'_>,
        attribute: Option<&Keyword>,
        given: &[&Symbol],
    ) -> Vec<Symbol> {
        let mut amounts = Vec::from_iter(self.derivations_of(operands).flat_map(|it| &it.numbers));
        // That is the step of a counter, and says nothing about another 1 in the template.
        amounts.retain(|number| !matches!(number.node, Node::Long(-1..=1)));
        let is_operand = |form: &Edn| {
            let Some(var) = variable(form) else { return amounts.contains(&form) };
            let mut own = Operands::default();
            self.trace(var, &[], &mut own);
            // The rows of a counter do share its value, as the lines of an order share its number.
            own.visited.iter().any(|it| given.contains(it))
                && !self.depends_on_state(var, operands, attribute)
        };
        let mut entities = Vec::new();
        forms.iter().for_each(|form| add_recipients(form, &is_operand, &mut entities));
        // A variable of `:new` is not part of a row, and stands for another entity in each.
        if entities.iter().any(|var| !row.contains(var) && self.param_of(var).is_none()) {
            entities = row.to_vec();
        }
        let mut found = Vec::new();
        for entity in &entities {
            let mut own = Operands::default();
            self.trace(entity, &[], &mut own);
            found.extend(own.sources.into_iter().chain(self.list_positions(entity)).cloned());
        }
        found.extend(entities);
        found
    }

    fn derivations_of(&self, operands: &Operands<'_>) -> impl Iterator<Item = &Derivation> {
        self.derivations.iter().filter(|it| it.outputs.iter().any(|var| operands.visited.contains(&var)))
    }
}

fn add_recipients(form: &Edn, is_operand: IsOperand<'_>, found: &mut Vec<Symbol>) {
    let Some([operation, arguments @ ..]) = form.as_seq() else {
        return add_of_maps(form, is_operand, found);
    };
    let name = operation.as_keyword().map_or("", Keyword::as_str);
    match (name, arguments) {
        _ if is_nested_call(form) && has_operand(form, is_operand) => found.extend(variables_of(form)),
        ("db/add" | "db/cas" | "db.fn/cas" | "db/patch", [entity, .., value])
            if has_operand(value, is_operand) =>
        {
            found.extend(variables_of(entity));
        }
        _ => {}
    }
}

/// Without `:db/id`, all values of a map tell its entities apart, except the entities that it describes in turn.
fn add_of_maps(form: &Edn, is_operand: IsOperand<'_>, found: &mut Vec<Symbol>) {
    let Some(entries) = form.as_map() else {
        return form
            .as_seq()
            .unwrap_or_default()
            .iter()
            .for_each(|item| add_of_maps(item, is_operand, found));
    };
    let (mut id, mut values) = (None, Vec::new());
    for (key, value) in entries {
        if key.as_keyword().is_some_and(|key| key.as_str() == "db/id") {
            id = Some(vec![value]);
        } else if describes_entity(value) {
            add_of_maps(value, is_operand, found);
        } else {
            values.push(value);
        }
    }
    if values.iter().any(|value| has_operand(value, is_operand)) {
        found.extend(id.unwrap_or(values).into_iter().flat_map(variables_of));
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
