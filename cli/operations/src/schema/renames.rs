//! Decides which definition of a file each entity of a database becomes.
//!
//! An entity can become the definition that has its name, or one that lists it as a former name. If a name was reused,
//! there may be several ways to assign all entities. Two facts then decide: an entity has had only names of its own
//! definition, and a name is reused only after its earlier holders exist. If they leave more than one way, the file is
//! ambiguous for this database.

use std::collections::{HashMap, HashSet};

use annals_edn::Keyword;

use super::definition::{Definition, Definitions, RENAMED_FROM};
use super::installed::Installed;

/// The number of comparisons after which a group counts as ambiguous.
const MAX_WORK: usize = 5_000_000;

/// The ident in the file for each entity id, as it was decided before the file was partly applied.
pub type Decided = HashMap<i64, Keyword>;

/// The result for one database.
#[derive(Default)]
pub struct Assignment<'a> {
    /// Each definition of the file that exists, with its entity.
    pub pairs: Vec<(&'a Definition, &'a Definition)>,
    /// A problem for each entity that is assigned by a guess.
    pub ambiguous: Vec<(&'a Keyword, String)>,
}

/// An entity, and the definitions that it can become. The one with its name is first.
struct Entity<'a> {
    have: &'a Definition,
    candidates: Vec<&'a Definition>,
}

/// A definition for each entity of a group.
type Solution<'a> = Vec<&'a Definition>;
/// The definitions that list each name as a former one.
type FormerHolders<'a> = HashMap<&'a Keyword, Vec<&'a Definition>>;

/// With `decided`, the other entities have been created for the file since, under the first name that fits.
pub fn assign<'a>(
    wanted: &'a Definitions,
    installed: &'a Installed,
    decided: Option<&Decided>,
) -> Assignment<'a> {
    let mut holders = FormerHolders::new();
    for want in wanted.values() {
        want.renamed_from.iter().for_each(|name| holders.entry(name).or_default().push(want));
    }
    let entity = |have: &'a Definition| {
        let former = holders.get(&have.ident).into_iter().flatten().copied();
        let mut candidates = wanted.get(&have.ident).into_iter().chain(former);
        let candidates = match decided.map(|decided| decided.get(&installed.ids[&have.ident])) {
            None => Vec::from_iter(candidates),
            Some(None) => Vec::from_iter(candidates.next()),
            Some(Some(ident)) => Vec::from_iter(wanted.get(ident)),
        };
        (!candidates.is_empty()).then_some(Entity { have, candidates })
    };
    let mut assignment = Assignment::default();
    for group in groups(installed.definitions.values().filter_map(entity).collect()) {
        let mut search = Search {
            group: &group,
            chosen: vec![None; group.len()],
            taken: HashSet::new(),
            solutions: Vec::new(),
            work: 0,
        };
        search.run();
        let (is_complete, mut solutions) = (search.work <= MAX_WORK, search.solutions);
        prefer(&mut solutions, |solution| fits_past_names(&group, solution, installed, &holders));
        prefer(&mut solutions, |solution| has_earlier_holders(&group, solution, &holders));
        assignment.add(&group, &solutions, is_complete);
    }
    assignment
}

impl<'a> Assignment<'a> {
    fn add(&mut self, group: &[Entity<'a>], solutions: &[Solution<'a>], is_complete: bool) {
        let Some(first) = solutions.first() else { return self.add_partly(group) };
        for (at, (entity, want)) in group.iter().zip(first).enumerate() {
            self.pairs.push((want, entity.have));
            let is_possible =
                |it: &&&Definition| !is_complete || solutions.iter().any(|other| other[at].ident == it.ident);
            let possible =
                Vec::from_iter(entity.candidates.iter().filter(is_possible).map(|it| it.ident.to_string()));
            if possible.len() > 1 {
                let name = &entity.have.ident;
                let problem = format!(
                    "{name} may be {} of the file, because its :{RENAMED_FROM} entries do not show which had that name in \
                     this database; first apply the version of the file that renamed it, or rename it with a transaction",
                    possible.join(" or ")
                );
                self.ambiguous.push((name, problem));
            }
        }
    }

    /// For more entities than definitions. Those that remain have a former name of the file, which is reported as a problem.
    fn add_partly(&mut self, group: &[Entity<'a>]) {
        let (mut entities, mut taken) = (Vec::from_iter(group), HashSet::new());
        entities.sort_by_key(|entity| entity.candidates[0].ident != entity.have.ident);
        for entity in entities {
            let free = entity.candidates.iter().find(|want| taken.insert(&want.ident));
            self.pairs.extend(free.map(|want| (*want, entity.have)));
        }
    }
}

/// The entities that compete for definitions, directly or through others.
fn groups(entities: Vec<Entity<'_>>) -> Vec<Vec<Entity<'_>>> {
    let mut rivals: HashMap<&Keyword, Vec<usize>> = HashMap::new();
    for (at, entity) in entities.iter().enumerate() {
        entity.candidates.iter().for_each(|want| rivals.entry(&want.ident).or_default().push(at));
    }
    let (mut left, mut groups) = (Vec::from_iter(entities.into_iter().map(Some)), Vec::new());
    for first in 0..left.len() {
        let (mut todo, mut group) = (vec![first], Vec::new());
        while let Some(at) = todo.pop() {
            let Some(entity) = left[at].take() else { continue };
            todo.extend(entity.candidates.iter().filter_map(|want| rivals.remove(&want.ident)).flatten());
            group.push(entity);
        }
        groups.extend((!group.is_empty()).then_some(group));
    }
    groups
}

/// Finds all ways to give each entity of a group its own definition.
struct Search<'g, 'a> {
    group: &'g [Entity<'a>],
    chosen: Vec<Option<&'a Definition>>,
    taken: HashSet<&'a Keyword>,
    solutions: Vec<Solution<'a>>,
    work: usize,
}

impl Search<'_, '_> {
    fn run(&mut self) {
        self.work += self.group.len();
        let free = |at: usize| {
            self.group[at].candidates.iter().copied().filter(|want| !self.taken.contains(&want.ident))
        };
        let open = (0..self.group.len()).filter(|at| self.chosen[*at].is_none());
        let Some(at) = open.min_by_key(|at| free(*at).count()) else {
            return self.solutions.push(self.chosen.iter().flatten().copied().collect());
        };
        for want in Vec::from_iter(free(at)) {
            if self.work > MAX_WORK {
                break;
            }
            self.chosen[at] = Some(want);
            self.taken.insert(&want.ident);
            self.run();
            self.taken.remove(&want.ident);
        }
        self.chosen[at] = None;
    }
}

/// Keeps the solutions that pass `test`, if any does. A file need not list all renames that a database has seen.
fn prefer<'a>(solutions: &mut Vec<Solution<'a>>, test: impl Fn(&Solution<'a>) -> bool) {
    if solutions.len() > 1 && solutions.iter().any(&test) {
        solutions.retain(test);
    }
}

/// Whether each entity has had only names of its definition, among the former names that the file lists.
fn fits_past_names(
    group: &[Entity<'_>],
    solution: &Solution<'_>,
    installed: &Installed,
    holders: &FormerHolders<'_>,
) -> bool {
    group.iter().zip(solution).all(|(Entity { have, .. }, want)| {
        let past =
            installed.past.get(&installed.ids[&have.ident]).into_iter().flatten().chain(&have.renamed_from);
        past.filter(|name| holders.contains_key(name))
            .all(|name| *name == want.ident || want.renamed_from.contains(name))
    })
}

/// Whether the earlier holders of a name exist wherever an entity keeps it, unless that may have had it before them.
fn has_earlier_holders(group: &[Entity<'_>], solution: &Solution<'_>, holders: &FormerHolders<'_>) -> bool {
    let existing: HashSet<&Keyword> = solution.iter().map(|want| &want.ident).collect();
    let kept = group
        .iter()
        .zip(solution)
        .filter(|(entity, want)| entity.have.ident == want.ident && !want.has_retaken_name);
    kept.filter_map(|(_, want)| holders.get(&want.ident))
        .flatten()
        .all(|earlier| existing.contains(&earlier.ident))
}
