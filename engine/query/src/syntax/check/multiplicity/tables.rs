//! Summarizes a rule, an `or` or a subquery as a table, so that each is analyzed once, however often it is called.

use annals_db::Attribute;

use super::dependencies::{Certainty, Trust};
use super::model::{Catalog, Cause, Hidden, RowModel};
use crate::functions::Aggregate;
use crate::syntax::ast::{Clause, FindElem, FindShape, Or, SourceId, Term};
use crate::values::variable::{VarId, VarSet};

/// Dependencies are sought for each of this many leading columns, and for each pair of them.
const MAX_KEY_COLUMNS: usize = 6;

/// A set of rows. Its columns are identified by their indexes.
#[derive(Clone)]
pub(super) struct Table {
    pub shape: FindShape,
    pub columns: Vec<Column>,
    pub dependencies: Vec<ColumnDependency>,
}

#[derive(Clone)]
pub(super) struct Column {
    /// false if the table only tests it
    pub is_bound: bool,
    pub is_entity: bool,
    /// `None` unless the table supplies its value
    pub source: Option<ColumnSource>,
}

/// Where the values of a column come from.
#[derive(Clone, Default)]
pub(super) struct ColumnSource {
    pub holders: Vec<usize>,
    /// the columns that the caller supplies, and that it is computed from
    pub arguments: Vec<usize>,
    pub hidden: Option<Hidden>,
}

#[derive(Clone)]
pub(super) struct ColumnDependency {
    pub from: Vec<usize>,
    pub to: usize,
    pub certainty: Certainty,
}

/// One alternative of a table.
#[derive(Clone, Copy)]
struct Branch<'b, 'c> {
    model: &'b RowModel<'c>,
    /// by column
    head: &'b [VarId],
    clauses: &'b [Clause],
}

/// Adds the tables of all rules to `catalog`. Callees come first, so only a recursive call finds none.
pub(super) fn add_rules(catalog: &mut Catalog<'_>) {
    let rules = &catalog.query.rules;
    let mut order = Vec::from_iter(0..rules.len());
    order.sort_by_key(|at| rules[*at].component);
    for source in catalog.rule_sources.clone() {
        for at in &order {
            let rule = &rules[*at];
            let branches = rule.branches.iter().map(|branch| (&branch.head[..], &branch.clauses[..]));
            let table =
                Table::of_bodies(catalog, source, branches.collect(), &format!("the rule {}", rule.name));
            catalog.rules.insert((source, *at), table);
        }
    }
}

impl Table {
    /// A table of which only the width is known.
    pub(super) fn unknown(width: usize) -> Table {
        let source = Some(ColumnSource { holders: (0..width).collect(), ..ColumnSource::default() });
        let columns = vec![Column { is_bound: true, is_entity: false, source }; width];
        Table { shape: FindShape::Relation, columns, dependencies: Vec::new() }
    }

    pub(super) fn of_or<'c>(catalog: &'c Catalog<'c>, caller: SourceId, or: &'c Or) -> Table {
        let bodies = or.branches.iter().map(|clauses| (&or.join[..], &clauses[..]));
        Table::of_bodies(catalog, caller, bodies.collect(), "the or-join")
    }

    /// The result of the query of `model`. `None` if it is a list of maps, or of rows that `:with` repeats.
    pub(super) fn of_subquery(model: &RowModel<'_>) -> Option<Table> {
        let query = model.query();
        let head = Vec::from_iter(query.find.elements.iter().map(FindElem::var));
        let repeats_rows = !query.aggregates() && query.with.iter().any(|var| !head.contains(var));
        // The elements of a list cannot be optional.
        if query.return_map.is_some() || (repeats_rows && !query.has_constructs()) {
            return None;
        }
        let branch = Branch { model, head: &head, clauses: &query.clauses };
        let mut table = Table { shape: query.find.shape, ..Table::of_branches(&[branch], "the subquery") };
        let aggregate = |at: usize| query.find.elements[at].aggregate();
        let keys = Vec::from_iter((0..head.len()).filter(|at| aggregate(*at).is_none()));
        table.dependencies.retain(|it| it.from.iter().chain([&it.to]).all(|at| aggregate(*at).is_none()));
        for (to, column) in table.columns.iter_mut().enumerate() {
            column.is_bound = true;
            column.is_entity &= matches!(aggregate(to), None | Some(Aggregate::Min | Aggregate::Max));
            // The subquery says itself which rows it has.
            if query.aggregates() || query.with.contains(&head[to]) || query.limit == Some(1) {
                column.source = Some(ColumnSource { holders: keys.clone(), ..ColumnSource::default() });
            }
            if aggregate(to).is_some() || query.limit == Some(1) {
                let from = if query.limit == Some(1) { Vec::new() } else { keys.clone() };
                table.dependencies.push(ColumnDependency { from, to, certainty: Certainty::Certain });
            }
        }
        Some(table)
    }

    /// Each of `bodies` is a head and its clauses.
    fn of_bodies<'c>(
        catalog: &'c Catalog<'c>,
        caller: SourceId,
        bodies: Vec<(&'c [VarId], &'c [Clause])>,
        within: &str,
    ) -> Table {
        let mut models = Vec::with_capacity(bodies.len());
        for (_, clauses) in &bodies {
            let mut model = RowModel::new(catalog, caller);
            model.add_conjunction(clauses);
            models.push(model);
        }
        let branches =
            models.iter().zip(bodies).map(|(model, (head, clauses))| Branch { model, head, clauses });
        Table::of_branches(&Vec::from_iter(branches), within)
    }

    fn of_branches(branches: &[Branch<'_, '_>], within: &str) -> Table {
        let width = branches.first().map_or(0, |branch| branch.head.len());
        let column = |at: usize| Column {
            is_bound: branches.iter().all(|branch| branch.model.rows.has(branch.head[at])),
            is_entity: branches.iter().any(|branch| branch.model.entities.has(branch.head[at])),
            source: source(branches, at, within),
        };
        let columns = Vec::from_iter((0..width).map(column));
        let dependencies =
            candidate_keys(&columns).iter().flat_map(|key| dependencies(branches, key)).collect();
        Table { shape: FindShape::Relation, columns, dependencies }
    }
}

/// The sets of columns that may determine others.
fn candidate_keys(columns: &[Column]) -> Vec<Vec<usize>> {
    let supplied = (0..columns.len()).filter(|at| columns[*at].is_entity || columns[*at].source.is_none());
    let mut keys = vec![Vec::new(), supplied.collect()];
    for last in 0..columns.len().min(MAX_KEY_COLUMNS) {
        keys.push(vec![last]);
        keys.extend((0..last).map(|first| vec![first, last]));
    }
    keys
}

/// The columns that `key` determines.
fn dependencies(branches: &[Branch<'_, '_>], key: &[usize]) -> Vec<ColumnDependency> {
    let heads = Vec::from_iter(branches.iter().map(Branch::columns));
    let determined = |branch: &Branch<'_, '_>, trust: Trust<'_>| {
        branch.model.determined_by(key.iter().map(|at| branch.head[*at]), trust)
    };
    let assumed = branches.iter().zip(&heads).map(|(branch, head)| determined(branch, Trust::Assumed(head)));
    let assumed = Vec::from_iter(assumed);
    let levels = match branches {
        [only] => vec![
            (Certainty::Certain, determined(only, Trust::Certain)),
            (Certainty::Intended, determined(only, Trust::Intended)),
            (Certainty::Assumed, determined(only, Trust::Assumed(&VarSet::default()))),
        ],
        _ => Vec::new(),
    };
    let holds = |to: &usize| branches.iter().zip(&assumed).all(|(branch, known)| known.has(branch.head[*to]));
    let dependency = |to: usize| {
        let level = levels.iter().find(|(_, known)| known.has(branches[0].head[to]));
        ColumnDependency { from: key.to_vec(), to, certainty: level.map_or(Certainty::PerBranch, |it| it.0) }
    };
    let width = branches.first().map_or(0, |branch| branch.head.len());
    (0..width).filter(|to| !key.contains(to)).filter(holds).map(dependency).collect()
}

fn source(branches: &[Branch<'_, '_>], column: usize, within: &str) -> Option<ColumnSource> {
    let mut all = ColumnSource::default();
    for branch in branches {
        let mut own = branch.source(column, within)?;
        all.holders.append(&mut own.holders);
        all.arguments.append(&mut own.arguments);
        all.hidden = all.hidden.or(own.hidden);
    }
    for columns in [&mut all.holders, &mut all.arguments] {
        columns.sort_unstable();
        columns.dedup();
    }
    if all.hidden.is_none() && reads_sibling_attributes(branches, column) {
        all.hidden = Some(Hidden { within: within.to_owned(), cause: Cause::Branches, is_stored: false });
    }
    Some(all)
}

/// Whether two branches without a condition read `column` from different attributes of one namespace. An entity can then
/// have the same value in both.
fn reads_sibling_attributes(branches: &[Branch<'_, '_>], column: usize) -> bool {
    let mut seen: Vec<&Attribute> = Vec::new();
    for branch in branches.iter().filter(|branch| !branch.has_condition()) {
        let Some(attribute) = branch.model.origin(branch.head[column]).and_then(|it| it.attribute) else {
            continue;
        };
        match seen.iter().find(|other| other.ident.namespace() == attribute.ident.namespace()) {
            Some(other) if other.id != attribute.id => return true,
            Some(_) => {}
            None => seen.push(attribute),
        }
    }
    false
}

impl Branch<'_, '_> {
    fn columns(&self) -> VarSet {
        self.head.iter().copied().collect()
    }

    fn has_condition(&self) -> bool {
        self.clauses.iter().any(|clause| match clause {
            Clause::Pattern(pattern) => !matches!(pattern.v(), Term::Var(_)),
            clause => !matches!(clause, Clause::Function(..)),
        })
    }

    fn source(&self, column: usize, within: &str) -> Option<ColumnSource> {
        let (model, value) = (self.model, self.head[column]);
        let is_stored = model.origin(value)?.attribute.is_some();
        let (holders, columns) = (model.occurrences(value), self.columns());
        let trust = Trust::Assumed(&columns);
        let hidden = holders.hidden.or_else(|| {
            let local = *model.keys(&columns, &holders.vars, trust).first()?;
            let name = model.unnamed(local).is_none().then(|| model.query().name(local).clone());
            Some(Hidden { within: within.to_owned(), cause: Cause::Local(name), is_stored })
        });
        // If no columns stand for the holders alone, the value belongs to the whole row.
        let mut identifying = columns.within(&model.determined_by(holders.vars.iter(), trust));
        if !model.determined_by(identifying.iter(), trust).covers(&holders.vars) {
            identifying = columns.clone();
        }
        let is_argument = |at: &usize| {
            let var = self.head[*at];
            holders.vars.has(var) && model.origin(var).is_none() && !model.entities.has(var)
        };
        let (arguments, holders) =
            (0..self.head.len()).filter(|at| identifying.has(self.head[*at])).partition(is_argument);
        Some(ColumnSource { holders, arguments, hidden })
    }
}
