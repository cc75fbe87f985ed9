//! Fills batches: copies consecutive rows of a run in bulk, and single rows where sources overlap.

use std::ops::Range;

use super::run_cursor::RunCursor;
use crate::attribute_columns::{AttributeColumns, VisibleRows, Window};
use crate::datoms::datom::DatomRef;
use crate::datoms::range::{BATCH_ROWS, Columns, PackedBatch};
use crate::novelty::{Event, Events};

pub(crate) fn is_full(batch: &PackedBatch) -> bool {
    batch.rows >= BATCH_ROWS
}

/// Appends one row.
pub(crate) fn row(batch: &mut PackedBatch, columns: Columns, row: &DatomRef<'_>) {
    batch.rows += 1;
    if columns.has(Columns::E) {
        batch.e.push(row.e.0);
    }
    if columns.has(Columns::A) {
        batch.a.push(row.a.0);
    }
    if columns.has(Columns::V) {
        batch.v.push(row.v);
    }
    if columns.has(Columns::T) {
        batch.t.push(row.t.0);
    }
    if columns.has(Columns::ADDED) {
        batch.added.push(row.added);
    }
}

/// Appends the visible rows of a run from its head to `to`, until the batch is full. No other source has a row in this
/// range, so only the run's own retractions apply.
pub(crate) fn run(
    cursor: &mut RunCursor,
    to: usize,
    columns: Columns,
    window: &Window,
    batch: &mut PackedBatch,
) {
    let room = BATCH_ROWS - batch.rows;
    if !window.history
        && let Some(seen) = cursor.lines()
    {
        cursor.at = stretch(cursor, seen, to, columns, batch);
        return;
    }
    if cursor.clear {
        let end = to.min(cursor.at + room);
        let positions = &cursor.run.positions[cursor.at..end];
        fill(batch, columns, cursor.layer.events(), cursor.layer.t_offset, positions);
        cursor.at = end;
        return;
    }
    let mut chosen = Vec::with_capacity(room);
    if window.history {
        choose_all(cursor, to, room, &mut chosen);
    } else {
        choose_netted(cursor, to, room, &mut chosen);
    }
    fill(batch, columns, cursor.layer.events(), cursor.layer.t_offset, &chosen);
}

/// Appends the visible lines for the rows from the head to `to`, and returns the row reached.
fn stretch(
    cursor: &RunCursor,
    seen: VisibleRows<'_>,
    to: usize,
    columns: Columns,
    batch: &mut PackedBatch,
) -> usize {
    let lines = seen.lines;
    let (first, last) = (lines.line_at(cursor.at), lines.line_at(to));
    let end = lines_shown(seen, cursor.layer.t_offset, first..last, columns, batch);
    if end == last { to } else { lines.row_of(end) }
}

/// Appends the visible lines in `at` until the batch is full, and returns the first line not examined.
pub(crate) fn lines_shown(
    seen: VisibleRows<'_>,
    base: u64,
    at: Range<usize>,
    columns: Columns,
    batch: &mut PackedBatch,
) -> usize {
    let (lines, first, last) = (seen.lines, at.start, at.end);
    let room = BATCH_ROWS - batch.rows;
    let end = last.min(first + room);
    let shown = seen.count(first..end);
    if shown == end - first {
        fill_lines(batch, columns, lines, base, first..end);
        return end;
    }
    let (chosen, end) = choose_shown(seen, first..last, room);
    pick_lines(batch, columns, lines, base, &chosen);
    end
}

/// Appends a range of lines that are all visible.
fn fill_lines(
    batch: &mut PackedBatch,
    columns: Columns,
    lines: &AttributeColumns,
    base: u64,
    at: Range<usize>,
) {
    batch.rows += at.len();
    if columns.has(Columns::E) {
        batch.e.extend_from_slice(&lines.e[at.clone()]);
    }
    if columns.has(Columns::T) {
        batch.t.extend(lines.t[at.clone()].iter().map(|&t| base + u64::from(t)));
    }
    if columns.has(Columns::ADDED) {
        batch.added.resize(batch.added.len() + at.len(), true);
    }
    if columns.has(Columns::A) || columns.has(Columns::V) {
        for (a, values, at) in lines.parts(at) {
            if columns.has(Columns::A) {
                batch.a.resize(batch.a.len() + at.len(), a);
            }
            if columns.has(Columns::V) {
                batch.v.extend_range(values, at);
            }
        }
    }
}

/// Selects up to `room` visible lines, and returns them with the position reached.
fn choose_shown(seen: VisibleRows<'_>, lines: Range<usize>, room: usize) -> (Vec<u32>, usize) {
    let mut chosen = vec![0; room.min(lines.len())];
    let (mut count, mut at) = (0, lines.start);
    while at < lines.end && count < room {
        // Process blocks no larger than the remaining room, so that no line is examined twice.
        let end = lines.end.min(at + room - count);
        for line in at..end {
            chosen[count] = line as u32;
            count += usize::from(seen.shows(line));
        }
        at = end;
    }
    chosen.truncate(count);
    (chosen, at)
}

/// Appends the `chosen` lines.
fn pick_lines(
    batch: &mut PackedBatch,
    columns: Columns,
    lines: &AttributeColumns,
    base: u64,
    chosen: &[u32],
) {
    batch.rows += chosen.len();
    if columns.has(Columns::E) {
        batch.e.extend(chosen.iter().map(|&line| lines.e[line as usize]));
    }
    if columns.has(Columns::T) {
        batch.t.extend(chosen.iter().map(|&line| base + u64::from(lines.t[line as usize])));
    }
    if columns.has(Columns::ADDED) {
        batch.added.resize(batch.added.len() + chosen.len(), true);
    }
    let (Some(&first), Some(&last)) = (chosen.first(), chosen.last()) else { return };
    if !(columns.has(Columns::A) || columns.has(Columns::V)) {
        return;
    }
    let mut from = 0;
    for (a, values, at) in lines.parts(first as usize..last as usize + 1) {
        // The attribute's first line, which its value indexes are relative to.
        let zero = lines.of(a).map_or(0, |of| of.at.start);
        let end = from + chosen[from..].partition_point(|&line| (line as usize) < zero + at.end);
        let of_attribute: Vec<u32> = chosen[from..end].iter().map(|&line| line - zero as u32).collect();
        if columns.has(Columns::A) {
            batch.a.resize(batch.a.len() + of_attribute.len(), a);
        }
        if columns.has(Columns::V) {
            batch.v.extend_rows(values, &of_attribute);
        }
        from = end;
    }
}

fn choose_all(cursor: &mut RunCursor, to: usize, room: usize, chosen: &mut Vec<u32>) {
    while cursor.at < to && chosen.len() < room {
        if cursor.span.shows(cursor.event(cursor.at)) {
            chosen.push(cursor.run.positions[cursor.at]);
        }
        cursor.at += 1;
    }
}

/// Selects the newest visible event of each fact, if it is an assertion. Stops only between facts.
fn choose_netted(cursor: &mut RunCursor, to: usize, room: usize, chosen: &mut Vec<u32>) {
    let events = cursor.layer.events();
    let positions = &cursor.run.positions;
    let mut at = cursor.at;
    while at < to && chosen.len() < room {
        let event = &events[positions[at] as usize];
        if !cursor.span.shows(event) {
            at += 1;
            continue;
        }
        let mut newest = at;
        at += 1;
        while at < to {
            let next = &events[positions[at] as usize];
            if !next.same_fact(event) {
                break;
            }
            // An assertion sorts after a retraction of the same t, and takes effect later.
            if next.t == event.t {
                newest = at;
            }
            at += 1;
        }
        if events[positions[newest] as usize].added() {
            chosen.push(positions[newest]);
        }
    }
    cursor.at = at;
}

/// Appends the events at `positions`.
pub(super) fn fill(batch: &mut PackedBatch, columns: Columns, events: &Events, base: u64, positions: &[u32]) {
    let rows = || positions.iter().map(|&at| -> &Event { &events[at as usize] });
    batch.rows += positions.len();
    if columns.has(Columns::E) {
        batch.e.extend(rows().map(|event| event.e));
    }
    if columns.has(Columns::A) {
        batch.a.extend(rows().map(Event::a));
    }
    if columns.has(Columns::V) {
        rows().for_each(|event| batch.v.push(event.v()));
    }
    if columns.has(Columns::T) {
        batch.t.extend(rows().map(|event| base + u64::from(event.t)));
    }
    if columns.has(Columns::ADDED) {
        batch.added.extend(rows().map(Event::added));
    }
}
