//! Makes the functions that compare whole sets match their elements by meaning, as `contains?` does for one.

use annals_edn::{Edn, Node};

use super::Checker;
use super::operands::Site;
use crate::syntax::ast::Arg;
use crate::syntax::check::mistakes::edits::Adaptation;
use crate::syntax::check::mistakes::types::Types;

impl<'q> Checker<'_, 'q> {
    /// Checks `disj` or a function of `clojure.set`.
    pub(super) fn set_operation(&mut self, site: Site<'_, 'q>) {
        for position in 1..site.call.args.len() {
            // An adaptation cannot return nil, so nil first becomes the empty set that it stands for.
            if site.call.function.name() != "disj" && self.can_have_other_forms(site, position) {
                self.edits.adapt(self.inference.query, site.call, position, Adaptation::Members);
            }
            self.match_elements(site, position);
        }
    }

    /// Checks an equality, if it is known to compare sets.
    pub(super) fn set_equality(&mut self, site: Site<'_, 'q>) {
        let is_set = |arg: &Arg| match *arg {
            Arg::Const(id) => matches!(self.constant(id).node, Node::Set(_)),
            Arg::Var(var) => site.scope.kind(var).types() == Types::KEYED,
            Arg::Source(_) => false,
        };
        if site.call.args.iter().any(is_set) {
            (1..site.call.args.len()).for_each(|position| self.match_elements(site, position));
        }
    }

    /// Gives the elements at `position` the forms in which the first argument has them.
    fn match_elements(&mut self, site: Site<'_, 'q>, position: usize) {
        let Some(source) = site.scope.caller.or_else(|| self.first_database()) else { return };
        if !self.can_have_other_forms(site, position) {
            return;
        }
        for form in self.written_elements(site, position) {
            self.reject_misspelled_ident(site, form, source);
        }
        self.edits.adapt(self.inference.query, site.call, position, Adaptation::KeyIn(site.source(source)));
    }

    /// False if the first argument or the one at `position` is a literal without idents and numbers, or if both are
    /// literals.
    fn can_have_other_forms(&self, site: Site<'_, 'q>, position: usize) -> bool {
        let has_other_forms = |form: &Edn| {
            let is_ident =
                |name| self.first_database().is_some_and(|source| self.is_like_ident(name, source));
            form.as_keyword().is_some_and(is_ident) || Types::of_form(form).meets(Types::NUMBERS)
        };
        match (site.call.args[0], site.call.args[position]) {
            (Arg::Var(_), Arg::Var(_)) => self.has_database(),
            (Arg::Var(_), Arg::Const(_)) | (Arg::Const(_), Arg::Var(_)) => {
                self.has_database() && self.written_elements(site, position).any(has_other_forms)
            }
            _ => false,
        }
    }

    /// The literal elements of the first argument and of the one at `position`.
    fn written_elements(
        &self,
        site: Site<'_, 'q>,
        position: usize,
    ) -> impl Iterator<Item = &'q Edn> + use<'q> {
        let elements = |at: usize| -> &'q [Edn] {
            let Arg::Const(id) = site.call.args[at] else { return &[] };
            let form = self.constant(id);
            match &form.node {
                Node::Set(items) | Node::Vector(items) | Node::List(items) => items,
                _ => std::slice::from_ref(form),
            }
        };
        elements(0).iter().chain(elements(position))
    }
}
