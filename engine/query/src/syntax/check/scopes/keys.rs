//! Examines the keys that an `optional` could also bind itself.
//!
//! In `[?p :name] (optional [?p :manager ?m] [?m :name ?n]) [?m :grade 3]`, the last clause can test the optional manager,
//! or pair every person with everyone of that grade. A rule call in its place is a test. Otherwise the query is rejected,
//! unless it has the form of a cross product with a left join: both sides are written before the `optional`, which
//! joins them by a third entity or only tests the pair, or one side is a single entity or a list.

use annals_db::CompactSort;
use annals_edn::{Code, Error};

use super::links::{Link, Links};
use super::rows::{Candidate, Conjunction};
use crate::syntax::ast::{Clause, OptionalClause, VarId};
use crate::syntax::check::Departure;
use crate::syntax::clause_text;
use crate::values::variable::VarSet;

/// The meaning of the clauses outside an `optional` that bind one of its variables.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reading {
    /// they test an output
    Test,
    /// they could be either
    Ambiguous,
    /// they would bind a key if they were written before the `optional`
    Misplaced,
    /// they bind a key
    Key,
}

/// An `optional` whose keys are being examined.
struct Examined<'c> {
    around: &'c Conjunction<'c>,
    /// the index of its clause
    at: usize,
    /// those of its body
    links: Links,
    keys: VarSet,
    outputs: VarSet,
}

impl Conjunction<'_> {
    /// Adds the variables that a rule call only tests to the outputs in `owned`.
    pub(super) fn add_tested_outputs(
        &mut self,
        owned: &mut [VarSet],
        departures: &mut Vec<Departure>,
    ) -> Result<(), Error> {
        let mut bound = self.rows.all.clone();
        owned.iter().for_each(|vars| bound.join(vars));
        self.connect_outputs(owned, &bound);
        let mut tested = VarSet::default();
        for (candidate, outputs) in self.optionals.iter().zip(owned) {
            let Clause::Optional(optional) = &self.clauses[candidate.at] else { continue };
            let keys = candidate.vars.within(&bound).without(outputs);
            if keys.iter().nth(1).is_none() {
                continue;
            }
            let links = Links::of(self.catalog, &optional.clauses);
            let examined = Examined { around: self, at: candidate.at, links, keys, outputs: outputs.clone() };
            match examined.decisive_key(candidate) {
                Some((Reading::Test, var)) if tested.add(var) => {
                    departures.extend(examined.departure(var));
                    outputs.add(var);
                }
                Some((Reading::Key, _)) | None => {}
                Some(_) if !self.catalog.rejects_ambiguity() => {}
                Some((reading, var)) => return Err(examined.error(optional, reading, var)),
            }
        }
        Ok(())
    }

    /// Adds the outputs of each `optional` to the group of its keys, unless these are in several groups.
    fn connect_outputs(&mut self, owned: &[VarSet], bound: &VarSet) {
        let mut pending = Vec::from_iter(self.optionals.iter().zip(owned));
        let mut count = usize::MAX;
        while pending.len() < count {
            count = pending.len();
            pending.retain(|(optional, outputs)| {
                let vars = optional.vars.within(bound).without(self.catalog.inputs);
                let keys = vars.without(outputs);
                let is_bridge = keys.iter().next().is_some_and(|key| !self.groups.of(key).covers(&keys));
                if !is_bridge {
                    self.groups.connect(vars);
                }
                is_bridge
            });
        }
    }
}

impl Examined<'_> {
    /// The key whose reading decides, and that reading. Of equal ones, it is the key that is bound last.
    fn decisive_key(&self, candidate: &Candidate) -> Option<(Reading, VarId)> {
        let Conjunction { rows, catalog, .. } = self.around;
        let mut own = Vec::from_iter(self.keys.within(&candidate.binds).without(&rows.context).iter());
        own.retain(|var| !catalog.inputs.has(*var));
        own.compact().sort_by_key(|var| std::cmp::Reverse(rows.first_clause.get(var)));
        let readings = own.into_iter().filter_map(|to| {
            let origins = self.keys.iter().filter(|from| *from != to && self.leads(*from, to, |_| true));
            Some((origins.map(|from| self.reading(from, to)).min()?, to))
        });
        readings.min_by_key(|(reading, _)| *reading)
    }

    /// The reading of the key `to`, to which the body leads from the key `from`.
    fn reading(&self, from: VarId, to: VarId) -> Reading {
        let Conjunction { rows, catalog, groups, .. } = self.around;
        let is_input = catalog.inputs.has(from);
        let is_separate = !is_input && !groups.of(to).has(from);
        if rows.by_rules.has(to)
            && let Some(reading) = self.reading_of_rule(from, to, is_separate)
        {
            return reading;
        }
        // The caller rejects an optional without outputs.
        if is_input || self.outputs.is_empty() || self.is_listed(to) {
            return Reading::Key;
        }
        if is_separate && self.is_navigation(from, to) {
            return Reading::Ambiguous;
        }
        let is_continued = self.continues_from(to) && !self.is_bound_later(from) && !rows.values.has(to);
        if self.is_bound_later(to) && (is_separate || is_continued) {
            Reading::Misplaced
        } else {
            Reading::Key
        }
    }

    /// As [`Examined::reading`], if only rule calls bind `to`. `None` if they are read like patterns.
    fn reading_of_rule(&self, from: VarId, to: VarId, is_separate: bool) -> Option<Reading> {
        let Conjunction { rows, catalog, groups, .. } = self.around;
        let is_forward = self.leads(from, to, |link| !link.is_reverse);
        if self.outputs.is_empty() {
            return (is_forward || !catalog.inputs.has(from)).then_some(Reading::Test);
        }
        if !self.continues_from(to) {
            return (is_separate && !groups.of(to).meets(catalog.results)).then_some(Reading::Ambiguous);
        }
        // A side that a constant or an input selects may be one entity, with which every row is meant to be compared.
        let is_followed = is_forward || (self.is_direct(from, to) && !groups.of(from).meets(&rows.selected));
        if is_separate && is_followed && !self.continues_from(from) && !groups.of(to).meets(catalog.inputs) {
            return Some(Reading::Test);
        }
        (is_forward || is_separate).then_some(Reading::Ambiguous)
    }

    /// True if the body follows a relationship between two keys that each have many values, and reads something on the way.
    fn is_navigation(&self, from: VarId, to: VarId) -> bool {
        let inputs = self.around.catalog.inputs;
        let determines = |from: VarId, to: VarId| {
            let known = self.links.determined_by(&inputs.iter().chain([from]).collect());
            known.has(to)
        };
        let is_continued = self.is_direct(from, to) && (self.continues_from(from) || self.continues_from(to));
        let reads = self.links.reach(&self.keys, &self.keys, |_| true).meets(&self.outputs);
        let single = &self.around.rows.single;
        let has_many_pairs = !single.has(from) && !single.has(to) && !self.is_listed(from);
        has_many_pairs && reads && (is_continued || determines(from, to) || determines(to, from))
    }

    /// Whether the body leads from one key to another without passing a third.
    fn leads(&self, from: VarId, to: VarId, is_followed: impl Fn(&Link) -> bool) -> bool {
        self.links.reach(&VarSet::from_iter([from]), &self.keys, is_followed).has(to)
    }

    fn is_direct(&self, from: VarId, to: VarId) -> bool {
        self.links.leaving(from).any(|link| link.to == to)
    }

    /// True if some output can be reached from the rows only through `key`.
    fn continues_from(&self, key: VarId) -> bool {
        let own = VarSet::from_iter([key]);
        let others = self.keys.without(&own).without(self.around.catalog.inputs);
        let reached = |start: &VarSet| self.links.reach(start, &self.keys, |_| true);
        reached(&own).without(&reached(&others)).meets(&self.outputs)
    }

    /// True if the rows of `key` are not read from a data source.
    fn is_listed(&self, key: VarId) -> bool {
        let group = self.around.groups.of(key);
        !group.meets(&self.around.rows.read) && !group.meets(&self.around.rows.by_rules)
    }

    fn is_bound_later(&self, key: VarId) -> bool {
        self.around.rows.first_clause.get(&key).is_some_and(|first| *first > self.at)
    }

    /// `None` if 0.3.0 rejected the query, because the `optional` had no outputs.
    fn departure(&self, tested: VarId) -> Option<Departure> {
        let name = self.around.catalog.query.name(tested);
        let message =
            format!("a rule tests the optional value {name}, which it bound for every row in 0.3.0");
        (!self.outputs.is_empty()).then(|| Departure { message, span: self.around.clauses[self.at].span() })
    }

    fn error(&self, optional: &OptionalClause, reading: Reading, key: VarId) -> Error {
        let Conjunction { catalog, clauses, .. } = self.around;
        let name = catalog.query.name(key);
        let text = |clause: &Clause| clause_text::clause(catalog.query, clause);
        let is_binder =
            |(at, clause): &(usize, &Clause)| *at != self.at && catalog.binders(false, clause).has(key);
        let binders =
            Vec::from_iter(clauses.iter().enumerate().filter(is_binder).map(|(_, clause)| clause.clone()));
        let pairing = match reading {
            Reading::Misplaced => {
                format!("write {} before the optional", clause_text::joined(binders.iter().map(text)))
            }
            _ => format!("call it {name}2 inside the optional, and add [(= {name}2 {name})] there"),
        };
        let enclosing =
            OptionalClause { clauses: [&optional.clauses[..], &binders].concat(), ..optional.clone() };
        let keeping = match binders.is_empty() {
            true => "merge it with the optional that also binds the variable".to_owned(),
            false => format!("write {}", text(&Clause::Optional(enclosing))),
        };
        let message = format!("{name} can be a value of the optional, or be paired with every row");
        Error::new(Code::InvalidClause, message)
            .at(binders.first().map_or(optional.at.0, Clause::span))
            .with("variable", name)
            .hint(format!(
                "to keep the rows without a match, {keeping}; to drop them, write the clauses without optional; \
                 to pair every row with each {name}, {pairing}"
            ))
    }
}
