//! Converts rows to EDN in the shape that `:find` specifies, and executes pull expressions.
//!
//! A relation is a set of vectors. It is a vector of vectors if rows can repeat (`:with`, pull expressions) or are
//! ordered (`:order-by`). A collection or tuple is a vector, and a scalar is a single value. With return maps, each row
//! is a map. An empty result is `#{}`, `[]` or `nil`. Rows keep the canonical order, even in sets. Entity ids are
//! numbers.

use std::sync::atomic::AtomicBool;

use annals_db::overlapped;
use annals_db::{Column, Db};
use annals_edn::{Edn, Error, Node};

use crate::governor::Governor;
use crate::pull::Pull;
use crate::pull::run::PullBatches;
use crate::result::rows::RowBatch;
use crate::run::budget::QueryCtx;
use crate::syntax::ast::{FindElem, FindShape, KeyKind, PullSpec, Query, ReturnMap};
use crate::syntax::check::CheckedQuery;
use crate::syntax::pull_pattern::Pattern;
use crate::values::argument::Argument;
use crate::values::datum::{Datum, DatumColumn, value_to_edn};
use crate::values::identify;

/// Converts batches of rows to EDN.
pub struct Shaper<'a> {
    query: &'a Query,
    /// by find element
    pulls: Vec<Option<(&'a Db, Pull<'a>)>>,
}

impl<'a> Shaper<'a> {
    /// Creates a shaper for one run, and parses the pull patterns among the arguments.
    ///
    /// # Errors
    /// If a pattern is invalid, or `INVALID_VIEW` for a pull from a history view.
    pub fn new(checked: &'a CheckedQuery, args: &'a [Argument]) -> Result<Shaper<'a>, Error> {
        let query = &checked.query;
        let pulls =
            query.find.elements.iter().map(|elem| pull(query, elem, args)).collect::<Result<_, _>>()?;
        Ok(Shaper { query, pulls })
    }

    /// Makes pulls stop soon after `cancel` is set.
    #[must_use]
    pub fn cancelled_by(mut self, cancel: &'a AtomicBool) -> Shaper<'a> {
        for slot in &mut self.pulls {
            *slot = slot.take().map(|(db, pull)| (db, pull.cancelled_by(cancel)));
        }
        self
    }

    /// Makes pulls ask `governor` for memory and for their turn.
    #[must_use]
    pub fn governed_by(mut self, governor: &'a dyn Governor) -> Shaper<'a> {
        for slot in &mut self.pulls {
            *slot = slot.take().map(|(db, pull)| (db, pull.governed_by(governor)));
        }
        self
    }

    /// Makes pulls obey the cancellation flag, the governor and the memory limit of `ctx`.
    #[must_use]
    pub fn within(mut self, ctx: &QueryCtx<'a>) -> Shaper<'a> {
        for slot in &mut self.pulls {
            *slot = slot.take().map(|(db, pull)| (db, pull.limited_to(ctx.limits.bytes)));
        }
        self.cancelled_by(ctx.cancel).governed_by(ctx.governor())
    }

    /// Whether any column is a pull expression, in which case [`Shaper::column`] reads the database.
    #[must_use]
    pub fn pulls(&self) -> bool {
        self.pulls.iter().any(Option::is_some)
    }

    /// Whether column number `at` is a pull.
    #[must_use]
    pub fn is_pull(&self, at: usize) -> bool {
        self.pulls[at].is_some()
    }

    /// Returns the forms of column `at` in a batch. A pull expression is run for all of its entities at once.
    ///
    /// # Errors
    /// If a pull fails.
    pub fn column(&mut self, at: usize, batch: &RowBatch) -> Result<Vec<Edn>, Error> {
        let column = &batch.columns[at];
        match &mut self.pulls[at] {
            Some((db, pull)) => pulled(db, pull, column),
            None => Ok(match column {
                DatumColumn::Stored(values) => {
                    (0..batch.rows).map(|row| value_to_edn(&values.get(row))).collect()
                }
                DatumColumn::Any(items) => items.iter().map(Datum::to_edn).collect(),
            }),
        }
    }

    /// Returns the rows of a batch, with one form per `:find` element.
    ///
    /// # Errors
    /// If a pull fails.
    pub fn rows(&mut self, batch: &RowBatch) -> Result<Vec<Vec<Edn>>, Error> {
        let width = self.pulls.len();
        let mut rows: Vec<Vec<Edn>> = (0..batch.rows).map(|_| Vec::with_capacity(width)).collect();
        for at in 0..width {
            match (&self.pulls[at], &batch.columns[at]) {
                (None, DatumColumn::Stored(values)) => {
                    rows.iter_mut()
                        .enumerate()
                        .for_each(|(row, cells)| cells.push(value_to_edn(&values.get(row))));
                }
                _ => rows.iter_mut().zip(self.column(at, batch)?).for_each(|(cells, form)| cells.push(form)),
            }
        }
        Ok(rows)
    }

    /// Builds one row of the result, as a vector or a map.
    #[must_use]
    pub fn row(&self, cells: Vec<Edn>) -> Edn {
        match &self.query.return_map {
            Some(names) => map(names, cells),
            None => Edn::vector(cells),
        }
    }

    /// Builds the complete result from all rows.
    #[must_use]
    pub fn shape(&self, rows: Vec<Vec<Edn>>) -> Edn {
        let mut rows = rows.into_iter();
        let first_cell = |cells: Vec<Edn>| cells.into_iter().next();
        match self.query.find.shape {
            FindShape::Relation => {
                let rows = rows.map(|cells| self.row(cells)).collect();
                if self.query.is_set() { Edn::set(rows) } else { Edn::vector(rows) }
            }
            FindShape::Collection => Edn::vector(rows.filter_map(first_cell).collect()),
            FindShape::Tuple => rows.next().map_or_else(Edn::nil, Edn::vector),
            FindShape::Scalar => rows.next().and_then(first_cell).unwrap_or_else(Edn::nil),
        }
    }
}

impl PullBatches for Shaper<'_> {
    fn batch_rows(&self) -> usize {
        self.pulls.iter().flatten().map(|(_, pull)| pull.batch_rows()).min().unwrap_or(1)
    }
}

impl Query {
    /// Whether a relation is a set, meaning that its rows are distinct and no order was requested.
    #[must_use]
    pub fn is_set(&self) -> bool {
        !self.rows_may_repeat() && self.order_by.is_empty()
    }

    /// Whether the result may contain equal rows: under `:with` without aggregates, and with pulls.
    fn rows_may_repeat(&self) -> bool {
        self.pulls() || (!self.with.is_empty() && !self.aggregates())
    }

    /// Whether a column is a pull.
    fn pulls(&self) -> bool {
        self.find.elements.iter().any(|elem| matches!(elem, FindElem::Pull { .. }))
    }

    /// Whether the rows of a run need a shaper to become the rows of the result.
    pub(crate) fn needs_shaping(&self) -> bool {
        self.rows_may_repeat() || self.return_map.is_some()
    }
}

fn pull<'a>(
    query: &'a Query,
    elem: &'a FindElem,
    args: &'a [Argument],
) -> Result<Option<(&'a Db, Pull<'a>)>, Error> {
    let FindElem::Pull { source, pattern, at, .. } = elem else { return Ok(None) };
    let Some(Argument::Db(db)) = args.get(query.sources[source.0 as usize].input) else { return Ok(None) };
    let new = |pattern: &Pattern| Pull::in_dialect(db, pattern, query.dialect);
    let pull = match pattern {
        PullSpec::Literal(pattern) => new(pattern),
        PullSpec::Input(input) => match &args[*input] {
            Argument::Form(form) => new(&Pattern::parse(form)?),
            Argument::Data(datum) => new(&Pattern::parse(&datum.to_edn())?),
            _ => return Ok(None),
        },
    };
    pull.map(|pull| Some((db, pull))).map_err(|error| error.at(at.0))
}

fn pulled(db: &Db, pull: &mut Pull<'_>, column: &DatumColumn) -> Result<Vec<Edn>, Error> {
    if let DatumColumn::Stored(Column::Ref(entities)) = column {
        return pull.run(entities);
    }
    let ids = overlapped(0..column.len(), |row| identify::entity(db, &column.get(*row)));
    let ids = ids.collect::<Result<Vec<_>, _>>()?;
    let known: Vec<u64> = ids.iter().flatten().map(|e| e.0).collect();
    let mut forms = pull.run(&known)?.into_iter();
    let form = |id: &Option<_>| id.as_ref().and_then(|_| forms.next()).unwrap_or_else(Edn::nil);
    Ok(ids.iter().map(form).collect())
}

/// A row as a map. If keys are equal, the first is kept.
fn map(names: &ReturnMap, cells: Vec<Edn>) -> Edn {
    let mut entries: Vec<(Edn, Edn)> = Vec::with_capacity(cells.len());
    for (name, cell) in names.names.iter().zip(cells) {
        let key = match names.kind {
            KeyKind::Keys => Edn::keyword(name.shared().clone()),
            KeyKind::Syms => Edn::new(Node::Symbol(name.clone())),
            KeyKind::Strs => Edn::string(name.shared().clone()),
        };
        if !entries.iter().any(|(known, _)| *known == key) {
            entries.push((key, cell));
        }
    }
    Edn::map(entries)
}
