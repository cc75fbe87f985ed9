//! Combines the query statistics of all peer servers.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use annals_wire::v1::{ServerReport, ShapeStats};

use super::listing::{Cell, Column, Listing};
use crate::args::{Grouping, StatsOrder};

const COUNTERS: [Column; 8] = [
    Column::new("calls", "calls"),
    Column::new("errors", "errors").optional(4),
    Column::new("total-ms", "total"),
    Column::new("mean-ms", "mean").optional(8),
    Column::new("max-ms", "max").optional(6),
    Column::new("rows-scanned", "scanned").optional(5),
    Column::new("rows-sent", "sent").optional(2),
    Column::new("max-memory-bytes", "memory").optional(3),
];

/// One row per group.
pub(super) fn listing(servers: Vec<ServerReport>, by: Grouping, order: StatsOrder) -> Listing {
    let (principal, database) = (Column::new("principal", "principal"), Column::new("database", "database"));
    let (names, text) = match by {
        Grouping::Principal => (vec![principal], None),
        Grouping::Database => (vec![database], None),
        Grouping::Shape => {
            let operation = Column::new("operation", "operation").optional(1);
            (vec![principal, database.optional(7), operation], Some(Column::new("text", "text")))
        }
    };
    let mut groups: BTreeMap<(Vec<String>, Option<String>), ShapeStats> = BTreeMap::new();
    for shape in servers.into_iter().flat_map(|server| server.stats) {
        let ShapeStats { principal, database, operation, text, .. } = shape.clone();
        let key = match by {
            Grouping::Principal => (vec![principal], None),
            Grouping::Database => (vec![database], None),
            Grouping::Shape => (vec![principal, database, operation], Some(text)),
        };
        add(groups.entry(key).or_default(), &shape);
    }
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by_key(|(_, sum)| Reverse(sort_key(sum, order)));
    let rows = groups.into_iter().map(|((names, text), sum)| {
        names.into_iter().map(Cell::Text).chain(counters(&sum)).chain(text.map(Cell::Text)).collect()
    });
    Listing { columns: names.into_iter().chain(COUNTERS).chain(text).collect(), rows: rows.collect() }
}

fn add(sum: &mut ShapeStats, shape: &ShapeStats) {
    sum.calls += shape.calls;
    sum.errors += shape.errors;
    sum.total_us += shape.total_us;
    sum.max_us = sum.max_us.max(shape.max_us);
    sum.rows_scanned += shape.rows_scanned;
    sum.rows_sent += shape.rows_sent;
    sum.max_memory_bytes = sum.max_memory_bytes.max(shape.max_memory_bytes);
}

fn sort_key(sum: &ShapeStats, order: StatsOrder) -> u64 {
    match order {
        StatsOrder::Total => sum.total_us,
        StatsOrder::Mean => mean_us(sum),
        StatsOrder::Max => sum.max_us,
        StatsOrder::Calls => sum.calls,
        StatsOrder::Errors => sum.errors,
        StatsOrder::Scanned => sum.rows_scanned,
        StatsOrder::Memory => sum.max_memory_bytes,
    }
}

fn mean_us(sum: &ShapeStats) -> u64 {
    sum.total_us / sum.calls.max(1)
}

/// The cells of [`COUNTERS`].
fn counters(sum: &ShapeStats) -> [Cell; 8] {
    [
        Cell::Count(sum.calls),
        Cell::Count(sum.errors),
        Cell::Micros(sum.total_us),
        Cell::Micros(mean_us(sum)),
        Cell::Micros(sum.max_us),
        Cell::Count(sum.rows_scanned),
        Cell::Count(sum.rows_sent),
        Cell::Bytes(sum.max_memory_bytes),
    ]
}
