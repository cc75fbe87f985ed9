//! The entities that a template passes the operands of an update to.
//!
//! A debit that all rows compute alike looks like a counter. It is not one if each row gives the amount to another entity,
//! whether in a nested call or in a plain fact.

use annals_edn::{Edn, Keyword, Node, Symbol};

use super::{DataFlow, Operands, is_nested_call, variables_of};

/// Whether a variable has one of the operands in question.
type IsOperand<'a> = &'a dyn Fn(&Symbol) -> bool;

impl DataFlow<'_> {
    /// The variables that tell apart the entities to which `forms` pass one of `given`, or a value computed from it.
    /// `given` are the `operands` of an update other than its old value.
    pub(super) fn recipients(
        &self,
        forms: &[Edn],
        operands: &Operands<'_>,
        given: &[&Symbol],
    ) -> Vec<Symbol> {
        let (result, lookups) = (operands.visited.first(), &operands.lookups);
        let is_state = |var: &&Symbol| {
            Some(var) == result || (!given.contains(var) && lookups.iter().any(|lookup| lookup.value == *var))
        };
        let is_operand = |var: &Symbol| {
            let mut own = Operands::default();
            self.trace(var, &[], &mut own);
            // The rows of a counter do share its value, as the lines of an order share its number.
            own.visited.iter().any(|it| given.contains(it)) && !own.visited.iter().any(is_state)
        };
        let mut entities = Vec::new();
        forms.iter().for_each(|form| add_recipients(form, &is_operand, &mut entities));
        let mut found = Vec::new();
        for entity in &entities {
            let mut own = Operands::default();
            self.trace(entity, &[], &mut own);
            found.extend(own.sources.into_iter().chain(self.list_positions(entity)).cloned());
        }
        found.extend(entities);
        found
    }
}

fn add_recipients(form: &Edn, is_operand: IsOperand<'_>, found: &mut Vec<Symbol>) {
    let Some([operation, entity, rest @ ..]) = form.as_seq() else {
        return add_of_maps(form, is_operand, found);
    };
    if is_nested_call(form) {
        let arguments = variables_of(form);
        if arguments.iter().any(is_operand) {
            found.extend(arguments);
        }
        return;
    }
    let name = operation.as_keyword().map_or("", Keyword::as_str);
    let writes = matches!(name, "db/add" | "db/cas" | "db.fn/cas" | "db/patch");
    if writes && rest.iter().flat_map(variables_of).any(|var| is_operand(&var)) {
        found.extend(variables_of(entity));
    }
}

/// Without `:db/id`, all values of a map tell its entities apart.
fn add_of_maps(form: &Edn, is_operand: IsOperand<'_>, found: &mut Vec<Symbol>) {
    match &form.node {
        Node::Vector(items) | Node::List(items) | Node::Set(items) => {
            items.iter().for_each(|item| add_of_maps(item, is_operand, found));
        }
        Node::Map(entries) => {
            let (mut id, mut values) = (None, Vec::new());
            for (key, value) in entries {
                if key.as_keyword().is_some_and(|key| key.as_str() == "db/id") {
                    id = Some(variables_of(value));
                } else if has_map(value) {
                    add_of_maps(value, is_operand, found);
                } else {
                    values.extend(variables_of(value));
                }
            }
            if values.iter().any(is_operand) {
                found.extend(id.unwrap_or(values));
            }
        }
        _ => {}
    }
}

fn has_map(form: &Edn) -> bool {
    form.as_map().is_some() || form.as_seq().unwrap_or_default().iter().any(has_map)
}
