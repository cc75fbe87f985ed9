//! How a query gets from its inputs to the entity whose value a template updates.
//!
//! An order that is found first and then joined with its lines is updated once. An item that is found through the lines of
//! an order is updated once for each line.

use annals_edn::Symbol;

use super::{DataFlow, column_of};

/// The shortest way from one input to an entity.
pub(crate) struct Route {
    /// the template's variables on the way, and the positions in the lists on it
    pub(crate) columns: Vec<usize>,
    /// whether the input is a single value
    pub(crate) starts_at_scalar: bool,
}

/// A variable that is connected with the entity.
struct Reached<'a> {
    var: &'a Symbol,
    /// the index of the next one on the way to the entity
    next: Option<usize>,
}

impl DataFlow<'_> {
    /// The routes to `entity` from the parameters or, if there are none, from the patterns with a constant. Adds the
    /// positions that they need to `columns`.
    pub(super) fn routes(
        &self,
        entity: &Symbol,
        template: &[Symbol],
        columns: &mut Vec<Symbol>,
    ) -> Vec<Route> {
        let reached = self.reach(entity);
        let starts = |is_start: &dyn Fn(&Symbol) -> bool| {
            Vec::from_iter((0..reached.len()).filter(|at| is_start(reached[*at].var)))
        };
        let mut found = starts(&|var| self.param_of(var).is_some());
        if found.is_empty() {
            found = starts(&|var| self.selected.contains(&var));
        }
        let in_template = |at: usize| template.iter().position(|var| var == reached[at].var);
        if found.is_empty() {
            // Any of the connected variables could have been the start.
            return vec![Route {
                columns: (1..reached.len()).filter_map(in_template).collect(),
                starts_at_scalar: false,
            }];
        }
        let route = |start: usize| {
            let way = std::iter::successors(Some(start), |at| reached[*at].next).take_while(|at| *at > 0);
            let mut on_the_way = Vec::from_iter(way.clone().filter_map(in_template));
            let positions = way.chain([start]).filter_map(|at| self.position_of(reached[at].var));
            on_the_way.extend(positions.map(|position| column_of(position, columns)));
            Route { columns: on_the_way, starts_at_scalar: self.position_of(reached[start].var).is_none() }
        };
        found.into_iter().map(route).collect()
    }

    /// A breadth-first search from `entity`, which is the first result. It does not pass through parameters.
    fn reach<'s>(&'s self, entity: &'s Symbol) -> Vec<Reached<'s>> {
        let (mut reached, mut at) = (vec![Reached { var: entity, next: None }], 0);
        while let Some(&Reached { var, .. }) = reached.get(at) {
            if self.param_of(var).is_none() {
                for neighbor in self.neighbors(var) {
                    if reached.iter().all(|known| known.var != neighbor) {
                        reached.push(Reached { var: neighbor, next: Some(at) });
                    }
                }
            }
            at += 1;
        }
        reached
    }

    /// The variables that a pattern joins with `var`, and those of the other clauses that bind it.
    fn neighbors<'s>(&'s self, var: &Symbol) -> Vec<&'s Symbol> {
        let mut found = Vec::new();
        for lookup in &self.lookups {
            if lookup.entity == Some(var) {
                found.push(lookup.value);
            } else if lookup.value == var {
                found.extend(lookup.entity);
            }
        }
        for derivation in self.derivations.iter().filter(|derivation| derivation.outputs.contains(var)) {
            found.extend(derivation.inputs.iter().chain(&derivation.distinguishing));
        }
        found
    }
}
