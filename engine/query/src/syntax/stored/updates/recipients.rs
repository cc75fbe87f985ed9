//! The entities that a template passes the operands of an update to.
//!
//! A debit that all rows compute alike looks like a counter. It is not one if each row gives the amount to another entity,
//! whether in a nested call or in a plain fact. A total over the rows accounts for all of them, so the values that it is
//! computed from do not count as its amount.

use annals_edn::{Edn, Keyword, Node, Symbol};

use super::{DataFlow, Derivation, Operands, column_of, is_nested_call, variables_of};
use crate::syntax::parse::variable;

/// The columns that tell apart what one form or map passes an operand to.
pub(crate) struct Recipient {
    /// those of the entity, if none of `keys` is a unique identity
    pub(crate) entity: Vec<usize>,
    /// those of each attribute of a map
    pub(crate) keys: Vec<(Keyword, Vec<usize>)>,
    /// those of the values that have the operand, of which one entity can have several
    pub(crate) amounts: Vec<usize>,
}

/// A form or a map that passes an operand to an entity.
pub(super) struct Passing<'f> {
    /// `None` for a map without `:db/id`
    entity: Option<&'f Edn>,
    entries: &'f [(Edn, Edn)],
    amounts: Vec<&'f Edn>,
}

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

    /// The parts of `forms` that pass on one of `given`, or a value computed from it. `given` are the `operands` of an
    /// update of `attribute` other than its old value.
    pub(super) fn passings<'f>(
        &self,
        forms: &'f [Edn],
        operands: &Operands<'_>,
        attribute: Option<&Keyword>,
        given: &[&Symbol],
    ) -> Vec<Passing<'f>> {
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
        let mut found = Vec::new();
        forms.iter().for_each(|form| add_passings(form, &is_operand, &mut found));
        found
    }

    /// Adds the variables that the result needs to `columns`. `row` has those of the template.
    pub(super) fn recipient(
        &self,
        passing: &Passing<'_>,
        row: &[Symbol],
        columns: &mut Vec<Symbol>,
    ) -> Recipient {
        let mut columns_of = |mut vars: Vec<Symbol>| {
            // A variable of `:new` is not part of a row, and stands for another entity in each.
            if vars.iter().any(|var| !row.contains(var) && self.param_of(var).is_none()) {
                vars = row.to_vec();
            }
            let mut found = Vec::new();
            for var in &vars {
                let mut own = Operands::default();
                self.trace(var, &[], &mut own);
                let origins = own.sources.into_iter().chain(self.list_positions(var));
                found.extend(origins.chain([var]).map(|var| column_of(var, columns)));
            }
            found
        };
        // So does a map without `:db/id`.
        let entity = columns_of(passing.entity.map_or_else(|| row.to_vec(), variables_of));
        let amounts = columns_of(passing.amounts.iter().flat_map(|amount| variables_of(amount)).collect());
        let key =
            |(key, value): &(Edn, Edn)| Some((key.as_keyword()?.clone(), columns_of(variables_of(value))));
        Recipient { entity, keys: passing.entries.iter().filter_map(key).collect(), amounts }
    }

    fn derivations_of(&self, operands: &Operands<'_>) -> impl Iterator<Item = &Derivation> {
        self.derivations.iter().filter(|it| it.outputs.iter().any(|var| operands.visited.contains(&var)))
    }
}

fn add_passings<'f>(form: &'f Edn, is_operand: IsOperand<'_>, found: &mut Vec<Passing<'f>>) {
    let Some([operation, arguments @ ..]) = form.as_seq() else {
        return add_of_maps(form, is_operand, found);
    };
    let (entity, amount) = match (operation.as_keyword().map_or("", Keyword::as_str), arguments) {
        _ if is_nested_call(form) => (form, form),
        ("db/add" | "db/cas" | "db.fn/cas" | "db/patch", [entity, .., value]) => (entity, value),
        _ => return,
    };
    if has_operand(amount, is_operand) {
        found.push(Passing { entity: Some(entity), entries: &[], amounts: vec![amount] });
    }
}

fn add_of_maps<'f>(form: &'f Edn, is_operand: IsOperand<'_>, found: &mut Vec<Passing<'f>>) {
    let Some(entries) = form.as_map() else {
        let items = form.as_seq().unwrap_or_default();
        return items.iter().for_each(|item| add_of_maps(item, is_operand, found));
    };
    let mut passing = Passing { entity: None, entries, amounts: Vec::new() };
    for (key, value) in entries {
        if key.as_keyword().is_some_and(|key| key.as_str() == "db/id") {
            passing.entity = Some(value);
        } else if has_map(value) {
            add_of_maps(value, is_operand, found);
        } else if has_operand(value, is_operand) {
            passing.amounts.push(value);
        }
    }
    if !passing.amounts.is_empty() {
        found.push(passing);
    }
}

fn has_map(form: &Edn) -> bool {
    form.as_map().is_some() || form.as_seq().unwrap_or_default().iter().any(has_map)
}

fn has_operand(form: &Edn, is_operand: IsOperand<'_>) -> bool {
    let values = form.as_map().unwrap_or_default().iter().map(|(_, value)| value);
    let mut parts = form.as_seq().unwrap_or_default().iter().chain(values);
    is_operand(form) || parts.any(|part| has_operand(part, is_operand))
}
