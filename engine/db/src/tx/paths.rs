//! The location of an operation in tx-data, such as `[3 :order/lines 1 :line/item]`: the index of the form, then the
//! path within it.
//!
//! Paths share their prefixes. An operation at the top level of a form needs no path, because it already records its
//! attribute.

use annals_edn::{Code, Dialect, Error, Keyword};

use crate::database::{Actor, Db};
use crate::datoms::id::AttrId;
use crate::tx::refusal::attribute_name;

/// A position in the tx-data: a form, or a part of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Place(u32);

/// Sorts positions as they are written, with the result of each call in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Order {
    form: u32,
    /// the positions within a form are numbered as they are expanded
    place: Place,
}

impl Order {
    pub(super) const LAST: Order = Order { form: u32::MAX, place: Place(u32::MAX) };
}

/// One step of a path.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// into the value of an attribute
    Attribute(AttrId),
    /// into the result of a function
    Call(Keyword),
    /// to an element of a list: a value, a tuple slot, or a form that a function returned
    Index(u32),
    /// into the map at this position; not printed
    Map,
}

/// The positions in one transaction.
#[derive(Debug, Default)]
pub(super) struct Paths {
    /// the number of top-level forms, which are the first positions
    forms: u32,
    /// the other positions: each one's parent, and the step from it
    steps: Vec<(Place, Step)>,
}

impl Paths {
    /// The positions of a transaction with `forms` top-level forms.
    pub(super) fn new(forms: usize) -> Paths {
        Paths { forms: forms as u32, steps: Vec::new() }
    }

    /// The position of the form at `index`.
    pub(super) fn form(index: u32) -> Place {
        Place(index)
    }

    /// Adds a position within `outer`.
    pub(super) fn step(&mut self, outer: Place, step: Step) -> Place {
        self.steps.push((outer, step));
        Place(self.forms + self.steps.len() as u32 - 1)
    }

    /// The index of the form that `place` is in.
    pub(super) fn form_of(&self, place: Place) -> u32 {
        let mut at = place;
        while let Some((outer, _)) = self.outer(at) {
            at = outer;
        }
        at.0
    }

    /// The rules for the form at `place`. The dialect of `sender` does not cover what a stored function returns.
    pub(super) fn dialect_at(&self, place: Place, sender: Option<&Actor>) -> Dialect {
        let mut steps = std::iter::successors(self.outer(place), |(outer, _)| self.outer(*outer));
        match sender.map(|sender| sender.dialect) {
            Some(Dialect::Compatible) if !steps.any(|(_, step)| matches!(step, Step::Call(_))) => {
                Dialect::Compatible
            }
            _ => Dialect::Native,
        }
    }

    /// Where `place` is among all positions.
    pub(super) fn order(&self, place: Place) -> Order {
        Order { form: self.form_of(place), place }
    }

    /// The calls whose results contain `place`, innermost first, each with the index of the form in its result.
    pub(super) fn calls(&self, place: Place) -> impl Iterator<Item = (Place, u32)> {
        let steps = std::iter::successors(self.outer(place), |(outer, _)| self.outer(*outer));
        steps.filter_map(|(outer, step)| match (self.outer(outer), step) {
            (Some((_, Step::Call(_))), Step::Index(form)) => Some((outer, *form)),
            _ => None,
        })
    }

    /// The path of `place`, and of the attribute `a` within it, as errors report it.
    pub(super) fn show(&self, db: &Db, place: Place, a: Option<AttrId>) -> String {
        let located = self.placed(db, Error::new(Code::Internal, ""), place, a);
        located.detail("path").expect("a new error gets a location").to_owned()
    }

    fn outer(&self, place: Place) -> Option<(Place, &Step)> {
        let at = place.0.checked_sub(self.forms)?;
        self.steps.get(at as usize).map(|(outer, step)| (*outer, step))
    }

    /// Adds the location `place`, and the attribute `a` within it, to `error`, unless it already has a location.
    pub(super) fn placed(&self, db: &Db, error: Error, place: Place, a: Option<AttrId>) -> Error {
        self.placed_as(error, place, a, &|a| attribute_name(db, a))
    }

    /// Like `placed`, with attribute names supplied by `name`.
    pub(super) fn placed_as(
        &self,
        error: Error,
        place: Place,
        a: Option<AttrId>,
        name: &dyn Fn(AttrId) -> String,
    ) -> Error {
        let known = |error: &Error, detail: &str| error.detail(detail).is_some();
        if known(&error, "form") {
            return error;
        }
        let mut steps: Vec<&Step> = Vec::new();
        let mut at = place;
        while let Some((outer, step)) = self.outer(at) {
            steps.push(step);
            at = outer;
        }
        steps.reverse();
        // The path of a list element already includes its attribute.
        let list = steps.iter().rev().position(|step| !matches!(step, Step::Index(_))).filter(|at| *at > 0);
        let listed = list.map(|at| steps[steps.len() - 1 - at]);
        let own = a.filter(|a| !matches!(listed, Some(Step::Attribute(of)) if of == a)).map(Step::Attribute);
        let mut path = at.0.to_string();
        let mut function = None;
        for step in steps.into_iter().chain(&own) {
            match step {
                Step::Attribute(a) => path.push_str(&format!(" {}", name(*a))),
                Step::Index(index) => path.push_str(&format!(" {index}")),
                Step::Call(called) => {
                    path.push_str(&format!(" {called}"));
                    function = Some(called);
                }
                Step::Map => {}
            }
        }
        let error = error.with("form", at.0).with("path", format!("[{path}]"));
        match function {
            Some(called) if !known(&error, "function") => error.with("function", called),
            _ => error,
        }
    }
}
