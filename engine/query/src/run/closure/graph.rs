//! The graph of a transitive closure. Nodes are interned as dense numbers, and neighbors are fetched level by level and
//! cached.
//!
//! A search from one node costs one batched lookup per level, and searches from several nodes share the cache. The full
//! closure reads the relation once, then searches from every node using plain arrays. Each search is O(edges reached).

use std::ops::Bound;

use annals_db::{CompactSort, Index};
use annals_edn::{Code, Error};

use crate::batches::frame::{self, DataFrame, FrameColumn};
use crate::batches::key_table::{self, KeyTable};
use crate::batches::pace::BULK;
use crate::plan::logical::DataPattern;
use crate::plan::steps::{ClosureStep, Edge, EdgeBody};
use crate::run::adjacency_lists::AdjacencyLists;
use crate::run::context::Execution;
use crate::run::paced::GatheredRows;
use crate::run::pipeline::{collect, positions};
use crate::sources::{self, ScanRequest, Source};
use crate::values::datum::DatumColumn;

/// The direction in which edges are followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// along the relation
    Forward,
    /// against it
    Backward,
}

/// Interns values as dense node numbers.
#[derive(Debug)]
pub(crate) struct NodeNumbers {
    keys: KeyTable,
    /// by number
    pub values: DatumColumn,
}

/// The edges fetched so far, in one direction.
#[derive(Debug)]
pub(crate) struct Graph {
    /// its nodes
    pub nodes: NodeNumbers,
    direction: Direction,
    lists: AdjacencyLists<u32>,
}

impl NodeNumbers {
    fn new() -> NodeNumbers {
        NodeNumbers { keys: KeyTable::new(1), values: DatumColumn::empty() }
    }

    /// Interns a column's values and returns their numbers.
    pub(crate) fn intern(&mut self, col: &FrameColumn, rows: usize) -> Vec<u32> {
        let (mut ids, mut fresh) = (Vec::with_capacity(rows), Vec::new());
        self.keys.insert(&[col], 0..rows, |row, id, new| {
            if new {
                fresh.push(row as u32);
            }
            ids.push(id);
        });
        if !fresh.is_empty() {
            let data = col.gather(&fresh).into_data(fresh.len());
            if self.values.is_empty() {
                self.values = data;
            } else {
                frame::append(&mut self.values, &data);
            }
        }
        ids
    }

    /// The number of nodes.
    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }
}

impl Graph {
    /// Creates an empty graph.
    pub(crate) fn new(direction: Direction) -> Graph {
        Graph { nodes: NodeNumbers::new(), direction, lists: AdjacencyLists::default() }
    }

    /// Appends the neighbours of `node` that are not in the bitmap `seen` to `reached`, and adds them to the bitmap.
    #[inline]
    fn visit(&self, node: u32, seen: &mut [u64], reached: &mut Vec<u32>) {
        for &target in self.lists.at(self.lists.span(node).unwrap_or_default()) {
            let (word, bit) = (target as usize / 64, 1u64 << (target % 64));
            if seen[word] & bit == 0 {
                seen[word] |= bit;
                reached.push(target);
            }
        }
    }

    /// The nodes reachable from `start` by one or more edges, in order of discovery.
    pub(crate) fn reach(
        &mut self,
        run: Execution<'_, '_>,
        step: &ClosureStep,
        start: u32,
    ) -> Result<Vec<u32>, Error> {
        let (mut reached, mut seen) = (Vec::new(), vec![0u64; self.nodes.len() / 64 + 1]);
        let mut level = vec![start];
        while !level.is_empty() {
            run.budget.check()?;
            self.fetch(run, step, &level)?;
            seen.resize(self.nodes.len() / 64 + 1, 0);
            let from = reached.len();
            level.iter().for_each(|node| self.visit(*node, &mut seen, &mut reached));
            level = reached[from..].iter().copied().filter(|node| *node != start).collect();
        }
        Ok(reached)
    }

    /// Fetches the neighbours of the nodes in `level` that are not cached yet.
    pub(crate) fn fetch(
        &mut self,
        run: Execution<'_, '_>,
        step: &ClosureStep,
        level: &[u32],
    ) -> Result<(), Error> {
        let mut missing: Vec<u32> =
            level.iter().copied().filter(|node| self.lists.span(*node).is_none()).collect();
        if missing.is_empty() {
            return Ok(());
        }
        missing.sort_unstable();
        missing.dedup();
        let (sources, targets) = match &step.edge {
            Edge::Attribute(pattern) => self.by_attribute(run, pattern, &missing)?,
            Edge::Body(body) => self.by_body(run, body, &missing)?,
        };
        for node in missing.into_iter().rev() {
            self.lists.open(node);
        }
        self.lists.append(&sources, &targets, |node| node);
        run.budget.check_bytes(self.lists.edges() * 4 + self.nodes.len() * 40)
    }

    /// Fetches edges with a batched lookup, grouped by source node.
    fn by_attribute(
        &mut self,
        run: Execution<'_, '_>,
        pattern: &DataPattern,
        missing: &[u32],
    ) -> Result<(Vec<u32>, Vec<u32>), Error> {
        // A node that is not an id, such as a string bound elsewhere, has no neighbours.
        let id = |node: &u32| Some((self.nodes.values.get_ref(*node as usize)?.as_integer()? as u64, *node));
        let mut keys: Vec<(u64, u32)> = missing.iter().filter_map(id).collect();
        keys.sort_unstable();
        let (by, other) = match self.direction {
            Direction::Forward => (sources::E, sources::V),
            Direction::Backward => (sources::V, sources::E),
        };
        let ids = keys.iter().map(|(id, _)| *id).collect();
        let ids = DatumColumn::Stored(annals_db::Column::Ref(ids));
        let found = edge_source(run, pattern)?.lookup(&edge_request(pattern, &[other]), by, &ids)?;
        let mut found = found
            .ok_or_else(|| Error::new(Code::Internal, "the data source does not support this lookup"))?;
        run.budget.read(found.input.len());
        let rows = found.input.len();
        let data = found.fields.take(other)?;
        let targets = self.nodes.intern(&data, rows);
        let sources = found.input.iter().map(|key| keys[*key as usize].1).collect();
        Ok((sources, targets))
    }

    /// Fetches edges with a pipeline seeded with the `missing` nodes, grouped by source node.
    fn by_body(
        &mut self,
        run: Execution<'_, '_>,
        body: &EdgeBody,
        missing: &[u32],
    ) -> Result<(Vec<u32>, Vec<u32>), Error> {
        let (pipeline, from, to) = match self.direction {
            Direction::Forward => (&body.forward, body.ends.0, body.ends.1),
            Direction::Backward => (&body.backward, body.ends.1, body.ends.0),
        };
        let mut seeds = run.context.constants.clone();
        seeds.rows = missing.len();
        seeds.set(from, FrameColumn::Data(self.nodes.values.gather(missing)));
        let found = collect(run, pipeline, seeds)?;
        let sources = self.nodes.intern(found.bound(from)?, found.rows);
        let targets = self.nodes.intern(found.bound(to)?, found.rows);
        let mut pairs: Vec<(u32, u32)> = sources.into_iter().zip(targets).collect();
        pairs.compact().sort_unstable();
        pairs.dedup();
        Ok(pairs.into_iter().unzip())
    }
}

/// Computes the whole closure for step `id` as two columns, sorted if the nodes are ids.
pub(crate) fn whole(run: Execution<'_, '_>, step: &ClosureStep, id: usize) -> Result<DataFrame, Error> {
    let (rows, from, to) = edges(run, step)?;
    let mut graph = Graph::new(Direction::Forward);
    number_in_order(&mut graph.nodes, &from, &to, rows);
    let mut sources = graph.nodes.intern(&from, rows);
    let mut targets = graph.nodes.intern(&to, rows);
    if !sources.is_sorted() {
        let groups = key_table::RowGroups::new(&sources, graph.nodes.len(), &run.budget.pace())?;
        let edges = (0..graph.nodes.len() as u32).flat_map(|node| groups.of(node));
        (sources, targets) = edges.map(|edge| (sources[*edge as usize], targets[*edge as usize])).unzip();
    }
    graph.lists.append(&sources, &targets, |node| node);
    sources.dedup();
    let nodes = &graph.nodes;
    let (mut found, mut left, mut right) = (GatheredRows::default(), Vec::new(), Vec::new());
    let pairs = |left: &[u32], right: &[u32]| {
        let cols = [left, right].map(|rows| FrameColumn::Data(frame::gather(&nodes.values, rows)));
        DataFrame { rows: left.len(), cols: cols.into(), marks: Vec::new() }
    };
    let mut seen = vec![0u64; nodes.len() / 64 + 1];
    for start in sources {
        run.budget.check()?;
        let first = right.len();
        let mut next = first;
        let mut expand = Some(start);
        while let Some(node) = expand {
            graph.visit(node, &mut seen, &mut right);
            expand = right.get(next).copied();
            next += 1;
        }
        left.resize(right.len(), start);
        tidy(&mut right[first..], &mut seen);
        if right.len() >= BULK {
            run.budget.count_within(id, right.len())?;
            found.add(run.budget, pairs(&left, &right))?;
            left.clear();
            right.clear();
        }
    }
    run.budget.count_within(id, right.len())?;
    found.add(run.budget, pairs(&left, &right))?;
    Ok(found.whole(run.budget)?.unwrap_or_else(|| DataFrame::empty(2)))
}

/// Sorts the nodes reached from one start node and clears their bits in `seen`.
fn tidy(reached: &mut [u32], seen: &mut [u64]) {
    if reached.len() * 8 < seen.len() {
        reached.iter().for_each(|node| seen[*node as usize / 64] = 0);
        reached.sort_unstable();
        return;
    }
    let mut at = 0;
    for (i, word) in seen.iter_mut().enumerate() {
        while *word != 0 {
            reached[at] = i as u32 * 64 + word.trailing_zeros();
            *word &= *word - 1;
            at += 1;
        }
    }
}

/// Interns ids in ascending order, so that node numbers sort like the ids.
fn number_in_order(nodes: &mut NodeNumbers, from: &FrameColumn, to: &FrameColumn, rows: usize) {
    let (Some(x), Some(y)) = (key_table::ints(from), key_table::ints(to)) else { return };
    let mut all = x.to_vec(rows);
    all.extend(y.to_vec(rows));
    all.sort_unstable();
    all.dedup();
    let rows = all.len();
    nodes.intern(&FrameColumn::Data(annals_db::Column::Ref(all).into()), rows);
}

/// Every edge.
fn edges(run: Execution<'_, '_>, step: &ClosureStep) -> Result<(usize, FrameColumn, FrameColumn), Error> {
    match &step.edge {
        Edge::Body(body) => {
            let found = collect(run, &body.whole, run.context.constants.clone())?;
            Ok((found.rows, found.bound(body.ends.0)?.clone(), found.bound(body.ends.1)?.clone()))
        }
        Edge::Attribute(pattern) => {
            let mut cursor =
                edge_source(run, pattern)?.scan(&edge_request(pattern, &[sources::E, sources::V]))?;
            let mut all = sources::Fields::default();
            while let Some(fields) = cursor.next()? {
                run.budget.read(fields.rows);
                run.budget.check()?;
                all.append(fields);
            }

            let (from, to) = (all.take(sources::E)?, all.take(sources::V)?);
            Ok((all.rows, from, to))
        }
    }
}

fn edge_source<'e, 'a>(
    run: Execution<'e, 'a>,
    pattern: &DataPattern,
) -> Result<&'e (dyn Source<'a> + 'a), Error> {
    let found = run.context.sources.get(pattern.source);
    found.ok_or_else(|| Error::new(Code::InvalidDataSource, "unknown data source"))
}

fn edge_request(pattern: &DataPattern, wanted: &[usize]) -> ScanRequest {
    let (attribute, _) = positions(pattern);
    let wanted = (0..5).map(|i| wanted.contains(&i)).collect();
    let bounds = (Bound::Unbounded, Bound::Unbounded);
    ScanRequest {
        attribute,
        fixed: sources::none(5),
        wanted,
        index: Index::Aevt,
        reading: sources::Reading::InOrder,
        bounds,
        identity: false,
        start: None,
        is_complete: true,
        part: None,
        window: None,
    }
}
