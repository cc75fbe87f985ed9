//! Tests a result whose type only a row reveals, if patterns match it with the values of a typed attribute.
//!
//! Like an input, it is rejected and not converted, because its other uses and the claims of a policy must keep their values.

use annals_db::ValueType;

use super::Checker;
use crate::functions::Function;
use crate::syntax::ast::{Binding, Call, VarId};
use crate::syntax::check::mistakes::edits::sample;
use crate::syntax::check::mistakes::inference::Scope;
use crate::syntax::check::mistakes::types::Types;
use crate::syntax::check::mistakes::usage::{Expected, Use};

/// A variable whose function can return several types.
pub(super) struct Computed<'q> {
    var: VarId,
    call: &'q Call,
    /// the types that the function can return
    returned: Types,
}

impl<'q> Checker<'_, 'q> {
    /// Notes `var` for [`Checker::test_computed`], if `call` can bind it to several types.
    pub(super) fn note_computed(&mut self, call: &'q Call, var: VarId, returned: Types, scope: &Scope<'_>) {
        let Some(Some((_, binding))) = self.binders.get(&var) else { return };
        // A claim fails closed, and the others return stored values.
        let is_excluded = matches!(
            call.function,
            Function::Claim | Function::GetElse | Function::GetSome | Function::TxData | Function::Fulltext
        );
        // The test removes the row of an element that is nil, so a pattern of this conjunction must do that too.
        let keeps_rows =
            matches!(binding, Binding::Scalar(_)) || scope.kind(var).types().stored().count() == 1;
        if returned.number_kinds() > 1 && keeps_rows && !is_excluded {
            self.computed.push(Computed { var, call, returned });
        }
    }

    /// Tests each noted variable that is matched with only one type. All uses must be known.
    pub(super) fn test_computed(&mut self) {
        for Computed { var, call, returned } in std::mem::take(&mut self.computed) {
            let expected = self.usages.expected(vec![(var, false)]);
            let matched =
                expected.iter().filter_map(matched_types).fold(Types::NONE, |all, types| all | types);
            let Some(ty) = matched.stored().next().filter(|ty| matched == (*ty).into()) else { continue };
            // No number is read as a string.
            if ty != ValueType::String && sample(ty).is_some() && returned.meets(matched) {
                self.edits.test_result(self.inference.query, call, var, ty);
            }
        }
    }
}

/// The types of the values that a pattern matches, if `expected` is that of a pattern.
fn matched_types(expected: &Expected) -> Option<Types> {
    expected.subject.attribute()?;
    Some(match expected.usage {
        Use::Typed(types, _) if !expected.of_elements => types,
        _ => Types::ANY,
    })
}
