//! Checks the constant of `ground` against the uses of its variables, like an input.

use annals_edn::{Edn, Node};

use super::Checker;
use crate::functions::Function;
use crate::syntax::ast::{Arg, Binding, Call, ConstId, Input, VarId};
use crate::syntax::check::mistakes::inference::Scope;
use crate::syntax::check::mistakes::types::Kind;
use crate::syntax::check::mistakes::usage::{Expected, LiteralTest, Part, Subject, Use, parts};
use crate::values::variable::VarSet;

/// A variable that takes its values from a constant.
pub(super) struct Ground {
    constant: ConstId,
    var: VarId,
    part: Part,
}

impl Checker<'_, '_> {
    /// Returns the variables whose values [`Checker::check_grounds`] will check.
    pub(super) fn note_ground(&mut self, call: &Call, binding: &Binding, scope: &Scope<'_>) -> VarSet {
        let mut noted = VarSet::default();
        let (Function::Ground, &[Arg::Const(constant)]) = (call.function, &call.args[..]) else {
            return noted;
        };
        for (var, part) in parts(binding) {
            let parameter = scope.outer.map(|outer| outer.kind(var)).filter(|kind| kind.is_inherited);
            // The parameter of a rule has its uses in the callers, and a branch can bind a marker such as `:none`.
            if parameter.is_some() || scope.is_alternative {
                if let Some(Kind { is_entity: true, source: Some(source), .. }) = parameter {
                    let expected = vec![Expected::new(Use::Entity(source), Subject::Value, call.at.0)];
                    let mut form = self.constant(constant).clone();
                    let tests = values(&mut form, part).into_iter();
                    self.literals.extend(
                        tests.map(|form| LiteralTest { form: form.clone(), expected: expected.clone() }),
                    );
                }
            } else if !self.is_input(var) {
                noted.add(var);
                self.grounds.push(Ground { constant, var, part });
            }
        }
        noted
    }

    /// Converts the noted constants, or leaves them to be tested. All uses must be known.
    pub(super) fn check_grounds(&mut self) {
        let grounds = std::mem::take(&mut self.grounds);
        for columns in grounds.chunk_by(|x, y| x.constant == y.constant) {
            let written = self.constant(columns[0].constant);
            let mut form = None;
            let mut is_changed = false;
            for Ground { var, part, .. } in columns {
                let expected = self.usages.expected(vec![(*var, false)]);
                if expected.is_empty() {
                    continue;
                }
                for value in values(form.get_or_insert_with(|| written.clone()), *part) {
                    if let Some(converted) = self.passed_form(value, expected.clone()) {
                        value.node = converted.node;
                        is_changed = true;
                    }
                }
            }
            if let (true, Some(form)) = (is_changed, form) {
                self.edits.replace(columns[0].constant, written, form);
            }
        }
    }

    fn is_input(&self, var: VarId) -> bool {
        let mut inputs = self.inference.query.inputs.iter();
        inputs.any(|input| matches!(input, Input::Binding(binding, _) if binding.vars().any(|it| it == var)))
    }
}

/// The values other than nil that a variable takes from `form`.
fn values(form: &mut Edn, part: Part) -> Vec<&mut Edn> {
    let rows = if part.is_repeated { Vec::from_iter(elements(form)) } else { vec![form] };
    let values = rows.into_iter().filter_map(|row| match part.slot {
        Some(at) => elements(row).get_mut(at),
        None => Some(row),
    });
    values.filter(|value| !value.is_nil()).collect()
}

fn elements(form: &mut Edn) -> &mut [Edn] {
    match &mut form.node {
        Node::Vector(items) | Node::List(items) | Node::Set(items) => items,
        _ => &mut [],
    }
}
