//! Estimates joins with rows that the query supplies: inputs, and the lists of `ground`.
//!
//! Such rows are assumed to be spread evenly over the values that patterns give their variables. A join on only some
//! columns multiplies rows if those columns have few values, as for the arguments `[?customer ?status]` of a subquery.

use annals_edn::Error;

use super::{AccessMethod, AccessPath, BUILD_ROW, CORRELATED, PROBE_ROW, Pricing};
use crate::functions::Function;
use crate::plan::logical::{Call, InputPattern};
use crate::syntax::ast::Binding;
use crate::values::variable::{VarId, VarSet};

/// The assumed length of a list that is not a literal.
const SOME_ROWS: f64 = 5.0;
/// The assumed selectivity if the number of values is unknown.
const UNKNOWN_SHARE: f64 = 0.5;
/// Probing one column of at most `SHORT_LIST` rows.
const SHORT_PROBE: f64 = 5.0;
const SHORT_LIST: f64 = 256.0;

impl Pricing<'_, '_> {
    /// A join with an input.
    pub(super) fn input(&mut self, input: &InputPattern, bound: &VarSet) -> Result<AccessPath, Error> {
        let columns = input.slots.iter().enumerate().filter_map(|(slot, var)| {
            let resolved = input.resolved.iter().filter(|(of, ..)| *of == slot).map(|(.., var)| *var);
            Some(resolved.chain([(*var)?]).find(|var| bound.has(*var)))
        });
        self.join_rows(self.statistics.input_rows(input.input), columns)
    }

    /// The number of rows, if `call` is a `ground` of the same list for the whole run.
    pub(super) fn list_rows(&self, call: &Call, binding: &Binding) -> Option<f64> {
        let is_list = call.function == Function::Ground
            && matches!(binding, Binding::Collection(_) | Binding::Relation(_));
        (is_list && call.vars().all(|var| self.fixed.has(var)))
            .then(|| call.listed_rows.map_or(SOME_ROWS, f64::from))
    }

    /// A join with such a list.
    pub(super) fn list(&mut self, rows: f64, binding: &Binding, bound: &VarSet) -> Result<AccessPath, Error> {
        self.join_rows(rows, binding.vars().map(|var| bound.has(var).then_some(var)))
    }

    /// A join with `rows` distinct rows. Each of their `columns` has its variable if that is already bound.
    pub(super) fn join_rows(
        &mut self,
        rows: f64,
        columns: impl Iterator<Item = Option<VarId>>,
    ) -> Result<AccessPath, Error> {
        let (mut keys, mut values, mut is_test) = (0, 1.0, true);
        for column in columns {
            match column {
                Some(var) => (keys, values) = (keys + 1, values * self.distinct_values(var)?),
                None => is_test = false,
            }
        }
        let ratio = match (keys, values.is_finite(), is_test) {
            (0, ..) => return Ok(AccessPath::each(AccessMethod::Plain, rows, 0.0, PROBE_ROW)),
            (_, true, true) => (rows / values).clamp(CORRELATED, 1.0),
            (_, true, false) => (rows / values).max(CORRELATED),
            (_, false, true) => UNKNOWN_SHARE,
            (_, false, false) => UNKNOWN_SHARE * rows.sqrt(),
        };
        let probe = if keys == 1 && rows <= SHORT_LIST { SHORT_PROBE } else { PROBE_ROW };
        Ok(AccessPath::each(AccessMethod::Plain, ratio, rows * BUILD_ROW, probe))
    }

    /// The fewest distinct values that a pattern gives `var`; infinite if there is none.
    fn distinct_values(&mut self, var: VarId) -> Result<f64, Error> {
        self.nodes.iter().try_fold(f64::INFINITY, |least, node| {
            Ok(least.min(self.statistics.values_of(node, var)?.max(1.0)))
        })
    }
}
