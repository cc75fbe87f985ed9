//! Gives a literal default the type of the values that it stands in for, so that it groups and sorts with them.

use annals_db::ValueType;
use annals_edn::{Edn, Node};

use super::Checker;
use super::operands::Site;
use crate::functions::Function;
use crate::syntax::ast::Arg;
use crate::syntax::check::mistakes::conversion::{Conversion, convert};
use crate::syntax::check::mistakes::edits::Adaptation;
use crate::syntax::check::mistakes::results::{chosen_arguments, one_of};
use crate::syntax::check::mistakes::types::{Kind, Relation, Types};

impl<'q> Checker<'_, 'q> {
    /// Converts an integer beside other numbers, a string beside instants, and an ident beside references. Any other
    /// default, such as `:none`, is meant to differ.
    pub(super) fn convert_defaults(&mut self, site: Site<'_, 'q>) {
        let Some((kind, positions)) = self.alternatives(site) else { return };
        let types = kind.types();
        for at in positions {
            let Arg::Const(id) = site.call.args[at] else { continue };
            let written = self.constant(id);
            let is_convertible = match &written.node {
                Node::Long(_) => types.is_within(Types::FLOATS) || types == ValueType::BigDec.into(),
                Node::Str(_) => types == ValueType::Instant.into(),
                Node::Keyword(name) => {
                    if let Some(source) = kind.entities().filter(|_| !kind.may_be_name())
                        && self.inference.schema(source).is_some_and(|schema| schema.entid(name).is_some())
                    {
                        let adaptation = Adaptation::Resolve(site.source(source));
                        self.edits.adapt(self.inference.query, site.call, at, adaptation);
                    }
                    false
                }
                _ => false,
            };
            if is_convertible && let Conversion::To(node) = convert(written, types, Relation::Equality) {
                self.edits.replace(id, written, Edn::new(node));
            }
        }
    }

    /// The kind of the values other than literals that a call chooses from, and the positions of its choices.
    fn alternatives(&self, site: Site<'_, 'q>) -> Option<(Kind, Vec<usize>)> {
        let call = site.call;
        if let (Function::GetElse, &[_, _, Arg::Const(name), _]) = (call.function, &call.args[..]) {
            return Some((
                self.inference.stored_kind(self.database(call, site.scope.caller)?, name)?,
                vec![3],
            ));
        }
        // Its other arguments are tests, and not values that the last one stands in for.
        if call.function.name() == "and" {
            return None;
        }
        let positions = chosen_arguments(call.function, call.args.len());
        let kind =
            |at: &usize| if let Arg::Var(var) = call.args[*at] { Some(site.scope.copy(var)) } else { None };
        Some((one_of(Vec::from_iter(positions.iter().filter_map(kind)).iter()), positions))
    }
}
