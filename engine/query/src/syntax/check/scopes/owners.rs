//! Decides which `optional` binds a variable that several of them could bind. The others join on it.
//!
//! The *owner* is the one that leads to the variable most directly from the rows, so the order of the clauses never
//! decides. If another one leads there too, both readings are possible. The owner must then be written first.

use std::collections::VecDeque;

use annals_db::CompactSort;
use annals_edn::{Code, Error};
use rustc_hash::FxHashMap;

use super::links::Link;
use super::rows::{Candidate, Conjunction};
use crate::syntax::ast::VarId;
use crate::syntax::check::Departure;
use crate::syntax::clause_text;
use crate::values::variable::VarSet;

/// Where a path starts, from the strongest reason to own a variable to the weakest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Start {
    Row,
    Input,
    /// a path that leads back from the argument of a rule, which may only test that argument
    RuleArgument,
    Constant,
    Nowhere,
    /// the `optional` needs a variable of its rival
    Rival,
}

/// The shortest path to a variable. The lesser of two is more direct.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Path {
    start: Start,
    reverse_links: u32,
    links: u32,
}

impl Path {
    fn at(start: Start) -> Path {
        Path { start, reverse_links: 0, links: 0 }
    }

    fn then(self, link: &Link) -> Path {
        Path { reverse_links: self.reverse_links + u32::from(link.is_reverse), links: self.links + 1, ..self }
    }
}

impl Conjunction<'_> {
    /// For each of [`Conjunction::optionals`], the variables that it owns.
    pub(super) fn owners(&self) -> Result<Vec<VarSet>, Error> {
        let mut rivals: FxHashMap<VarId, Vec<usize>> = FxHashMap::default();
        let mut unbound = VarSet::default();
        for (number, optional) in self.optionals.iter().enumerate() {
            for var in optional.binds.without(&self.rows.all).iter() {
                rivals.entry(var).or_default().push(number);
                unbound.add(var);
            }
        }
        let mut owned = vec![VarSet::default(); self.optionals.len()];
        for var in unbound.iter() {
            let owner = match rivals[&var][..] {
                [only] => only,
                ref several => self.owner(var, several)?,
            };
            owned[owner].add(var);
        }
        Ok(owned)
    }

    /// The owner of `var` among `rivals`, which are in written order.
    fn owner(&self, var: VarId, rivals: &[usize]) -> Result<usize, Error> {
        let paths = self.paths_of_rivals(var, rivals);
        let strongest = paths.iter().map(|path| path.start).min();
        let mut ranked = Vec::new();
        for (rival, path) in rivals.iter().zip(paths) {
            if path.start < Start::RuleArgument || Some(path.start) == strongest {
                ranked.push(((!self.binds_nothing_else(*rival, rivals), path), *rival));
            }
        }
        let written_first = ranked[0].1;
        ranked.compact().sort_unstable();
        let (rank, owner) = ranked[0];
        match ranked.get(1) {
            _ if !self.catalog.rejects_ambiguity() => Ok(owner),
            Some((next_rank, next)) if *next_rank == rank => Err(self.tie(var, owner, *next)),
            _ if owner != written_first => Err(self.misplaced(var, owner, written_first)),
            _ => Ok(owner),
        }
    }

    /// True if `rival` would have no effect after one of the other `rivals`.
    fn binds_nothing_else(&self, rival: usize, rivals: &[usize]) -> bool {
        let own = self.optionals[rival].binds.without(&self.rows.all);
        rivals.iter().any(|other| *other != rival && self.optionals[*other].binds.covers(&own))
    }

    /// The shortest path to `var` that ends in each of `rivals`.
    fn paths_of_rivals(&self, var: VarId, rivals: &[usize]) -> Vec<Path> {
        let paths = self.paths_without(var);
        let mut by_clause: FxHashMap<usize, Path> = FxHashMap::default();
        for link in self.links.iter().filter(|link| link.to == var) {
            let path = self.follow(link, &paths);
            by_clause.entry(link.clause).and_modify(|known| *known = path.min(*known)).or_insert(path);
        }
        let mut contested = VarSet::default();
        rivals.iter().for_each(|rival| contested.join(&self.optionals[*rival].binds));
        let contested = contested.without(&self.rows.all);
        let path = |Candidate { at, vars, binds }: &Candidate| match by_clause.get(at) {
            _ if vars.without(binds).meets(&contested) => Path::at(Start::Rival),
            Some(path) => *path,
            None => Path { reverse_links: u32::MAX, ..Path::at(Start::Nowhere) },
        };
        rivals.iter().map(|rival| path(&self.optionals[*rival])).collect()
    }

    /// The shortest path to each variable that does not pass through `avoided`.
    fn paths_without(&self, avoided: VarId) -> FxHashMap<VarId, Path> {
        let rows = &self.rows;
        let mut paths =
            FxHashMap::from_iter(self.catalog.inputs.iter().map(|var| (var, Path::at(Start::Input))));
        for sources in [&rows.read, &rows.listed, &rows.by_rules, &rows.input_entities] {
            paths.extend(sources.iter().map(|var| (var, Path::at(Start::Row))));
        }
        let mut open = VecDeque::from_iter(self.links.iter());
        while let Some(link) = open.pop_front() {
            let path = self.follow(link, &paths);
            let is_shorter = paths.get(&link.to).is_none_or(|known| path < *known);
            if link.to != avoided && path.start != Start::Nowhere && is_shorter {
                paths.insert(link.to, path);
                open.extend(self.links.leaving(link.to));
            }
        }
        paths
    }

    /// The shortest of `paths` that continues with `link`.
    fn follow(&self, link: &Link, paths: &FxHashMap<VarId, Path>) -> Path {
        let before = |var: &VarId| {
            let may_be_tested = self.rows.by_rules.has(*var) && !self.groups.of(*var).meets(&self.rows.read);
            match paths.get(var) {
                _ if may_be_tested && link.is_reverse => Path::at(Start::RuleArgument),
                Some(path) => *path,
                None => Path::at(Start::Nowhere),
            }
        };
        link.from.iter().map(before).min().unwrap_or(Path::at(Start::Constant)).then(link)
    }

    /// The first `optional` that 0.3.0 gave a variable of another one. It took them in written order, but those
    /// without a bound variable last.
    pub(super) fn departure_of_owners(&self, owned: &[VarSet]) -> Option<Departure> {
        let mut all_owned = VarSet::default();
        owned.iter().for_each(|vars| all_owned.join(vars));
        let mut bound = self.rows.all.clone();
        let mut pending = Vec::from_iter(self.optionals.iter().zip(owned));
        while !pending.is_empty() {
            let next = pending.iter().position(|(optional, _)| optional.vars.meets(&bound));
            let (optional, own) = pending.remove(next.unwrap_or(0));
            if let Some(var) = optional.vars.within(&all_owned).without(own).without(&bound).iter().next() {
                let name = self.catalog.query.name(var);
                let message =
                    format!("the optional joins on {name}, which 0.3.0 did not take from the other optional");
                return Some(Departure { message, span: self.clauses[optional.at].span() });
            }
            bound.join(own);
        }
        None
    }

    fn tie(&self, var: VarId, first: usize, second: usize) -> Error {
        let name = self.catalog.query.name(var);
        let hint = format!(
            "call it {name}2 in this optional; if it must equal the value of {}, also add [(= {name}2 {name})] to it",
            self.text(first)
        );
        self.contested(var, second).hint(hint)
    }

    fn misplaced(&self, var: VarId, owner: usize, written_first: usize) -> Error {
        let name = self.catalog.query.name(var);
        let hint = format!(
            "if this optional continues from {0}, write that one first; if that one continues from this, \
             call the variable {name}2 there, and add [(= {name}2 {name})] to it",
            self.text(owner)
        );
        self.contested(var, written_first).hint(hint)
    }

    fn contested(&self, var: VarId, optional: usize) -> Error {
        let name = self.catalog.query.name(var);
        Error::new(Code::InvalidClause, format!("two optional clauses can each bind {name}"))
            .at(self.clauses[self.optionals[optional].at].span())
            .with("variable", name)
    }

    fn text(&self, optional: usize) -> String {
        clause_text::clause(self.catalog.query, &self.clauses[self.optionals[optional].at])
    }
}
