//! Sends the batches of a file in order, in one transaction stream, and falls back to single records where needed.
//!
//! When a batch is rejected, nothing that was sent after it is applied. The batch is queued again as single records,
//! followed by the later batches, so the order of the file is preserved.
//!
//! The records of a split batch are preceded by an empty transaction under the id of the batch. That fixes, for this
//! run and any that resumes it, whether the batch is committed whole or record by record.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use annals_client::stream::MAX_IN_FLIGHT;
use annals_client::{Client, Edn, Kind, Outcome, Read, Report, StreamOptions, TransactStream, TxId};
use annals_edn::{Code, Error, Node, Span};
use annals_files::Format;
use annals_files::plan::LINK_HINT;
use indicatif::ProgressBar;

use super::earlier::line_attempt_id;
use super::effect::Effect;
use super::file::ImportFile;
use super::plan::{Batch, Line, Mode};
use super::presence::is_marker;
use super::rejections::Rejections;
use super::replacement::{self, replacing};
use super::stages::{Stage, UNKNOWN_ID, name_of};

/// How long to wait for the next outcome, retries included.
const TIMEOUT: Duration = Duration::from_secs(120);
/// A transaction of this size is within the default limits.
const SAFE_BYTES: usize = 1 << 20;

/// The counts of an import.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Lines committed by this run that created an entity.
    pub created: usize,
    /// Those that identified an existing entity.
    pub updated: usize,
    /// Those that had the key of an earlier line.
    pub merged: usize,
    /// Those that declared an attribute.
    pub declared: usize,
    /// Lines that an earlier run had committed.
    pub skipped: usize,
    /// Datoms committed by this run.
    pub datoms: u64,
    /// The t of each transaction of this run, also of those that were committed before it was resumed.
    pub transactions: Vec<u64>,
}

impl Tally {
    /// Adds the counts of another part.
    pub fn add(&mut self, other: Tally) {
        self.created += other.created;
        self.updated += other.updated;
        self.merged += other.merged;
        self.declared += other.declared;
        self.skipped += other.skipped;
        self.datoms += other.datoms;
        self.transactions.extend(other.transactions);
    }

    /// Counts one line.
    pub fn count(&mut self, effect: Effect) {
        match effect {
            Effect::Creates => self.created += 1,
            Effect::Updates => self.updated += 1,
            Effect::Merges => self.merged += 1,
            Effect::Declares => self.declared += 1,
        }
    }
}

/// The content of one transaction.
enum Work {
    /// A batch as a whole.
    Whole(Arc<Batch>),
    /// An empty transaction under the id of a batch, which marks the batch as split.
    Split(Arc<Batch>),
    /// The line at this index of its batch.
    Line(Arc<Batch>, usize),
}

impl Work {
    /// The split marker of a batch, followed by its lines.
    fn lines_of(batch: &Arc<Batch>) -> impl DoubleEndedIterator<Item = Work> + use<'_> {
        let lines = (0..batch.lines.len()).map(|place| Work::Line(Arc::clone(batch), place));
        std::iter::once(Work::Split(Arc::clone(batch))).chain(lines)
    }

    /// The lines that its transaction has.
    fn lines(&self) -> &[Line] {
        match self {
            Work::Whole(batch) => &batch.lines[..],
            Work::Split(_) => &[],
            Work::Line(batch, place) => std::slice::from_ref(&batch.lines[*place]),
        }
    }
}

/// Sends one file to one database.
pub struct Sender<'a> {
    client: &'a Client,
    database: &'a str,
    file: &'a ImportFile,
    stage: &'a Stage,
    rejections: &'a mut Rejections,
    bar: &'a ProgressBar,
    stream: TransactStream,
    /// To be sent, in order.
    todo: VecDeque<Work>,
    /// In flight, oldest first.
    sent: VecDeque<Work>,
    /// The maximum number of transactions in flight. It shrinks after a rejection, because everything after a rejected
    /// transaction is sent again.
    window: usize,
    tally: Tally,
    /// The rejected lines in whose place a later line with the same key has been counted.
    replaced: HashSet<usize>,
    /// The entity ids of the local names that this stage resolved.
    names: HashMap<String, u64>,
    /// How many ids of a line were used up by final rejections in earlier runs, by the position of the line.
    used_ids: HashMap<usize, u32>,
}

impl<'a> Sender<'a> {
    /// A sender of one stage of `file`. `bar` counts the finished lines.
    pub fn new(
        client: &'a Client,
        database: &'a str,
        file: &'a ImportFile,
        stage: &'a Stage,
        rejections: &'a mut Rejections,
        bar: &'a ProgressBar,
    ) -> Sender<'a> {
        let stream = client.transact_stream(database, StreamOptions { datoms: false, timeout: TIMEOUT });
        let (todo, sent, replaced) = (VecDeque::new(), VecDeque::new(), HashSet::new());
        let (window, tally, names) = (MAX_IN_FLIGHT, Tally::default(), HashMap::new());
        Sender {
            client,
            database,
            file,
            stage,
            rejections,
            bar,
            stream,
            todo,
            sent,
            window,
            tally,
            replaced,
            used_ids: HashMap::new(),
            names,
        }
    }

    /// The counts so far.
    pub fn tally(&self) -> Tally {
        self.tally.clone()
    }

    /// The entity ids of the local names.
    pub fn into_names(self) -> HashMap<String, u64> {
        self.names
    }

    /// Sends a batch as one transaction if that gives the same result, and otherwise line by line.
    ///
    /// # Errors
    /// Only errors that stop the import, such as an unavailable cluster, a missing permission or an unknown database.
    /// Rejected lines are reported and counted.
    pub async fn batch(&mut self, batch: Batch) -> Result<(), Error> {
        let batch = Arc::new(batch);
        let mut is_split = batch.is_split || (batch.has(Mode::Replaces) && batch.has(Mode::Merges));
        if !is_split && self.file.schema.splits(&batch) {
            is_split = !self.committed(self.id_of(&batch)).await?;
        } else if !is_split && batch.may_differ() {
            // Transactions that it depends on may be in flight.
            self.finish().await?;
            // The existing values may come from this batch in an earlier run.
            is_split = self.meets(&batch).await? && !self.committed(self.id_of(&batch)).await?;
        }
        if is_split {
            self.todo.extend(Work::lines_of(&batch));
        } else {
            self.todo.push_back(Work::Whole(batch));
        }
        self.send().await
    }

    /// Whether `batch` may exceed the limits of a transaction, unless an earlier run has sent it.
    ///
    /// # Errors
    /// The request fails.
    pub async fn is_oversized(&self, batch: &Batch) -> Result<bool, Error> {
        let bytes: usize = batch.lines.iter().map(|line| line.text.len()).sum();
        Ok(bytes > SAFE_BYTES && !self.committed(self.id_of(batch)).await?)
    }

    /// Waits for the outcomes of all transactions.
    ///
    /// # Errors
    /// As [`Sender::batch`].
    pub async fn finish(&mut self) -> Result<(), Error> {
        while !self.sent.is_empty() || !self.todo.is_empty() {
            self.send().await?;
            self.outcome().await?;
        }
        Ok(())
    }

    /// Ends the stream normally, after [`Sender::finish`].
    pub async fn close(&mut self) {
        self.stream.close().await;
    }

    /// Sends the queued transactions.
    async fn send(&mut self) -> Result<(), Error> {
        while let Some(work) = self.todo.front() {
            if self.stream.is_full() || self.sent.len() >= self.window {
                self.outcome().await?;
                continue;
            }
            let (id, text) = self.transaction(work);
            self.sent.extend(self.todo.pop_front());
            self.stream.send(id, text).await?;
        }
        Ok(())
    }

    fn transaction(&self, work: &Work) -> (TxId, String) {
        let (id, text) = match work {
            Work::Whole(batch) => {
                let lines =
                    batch.lines.iter().map(|line| line.text.clone() + &self.file.revivals(&line.text));
                (self.id_of(batch), text_of(lines))
            }
            Work::Split(batch) => (self.id_of(batch), "[]".to_owned()),
            Work::Line(batch, place) => {
                let line = &batch.lines[*place];
                let first_id = self.file.line_id(self.database, self.stage, line.at);
                let id = line_attempt_id(first_id, self.used_ids.get(&line.at).copied().unwrap_or(0));
                (id, format!("[{}{}]", line.text, self.file.revivals(&line.text)))
            }
        };
        (
            id,
            if work.lines().iter().any(|line| line.mode == Mode::Replaces) { replacing(&text) } else { text },
        )
    }

    fn id_of(&self, batch: &Batch) -> TxId {
        self.file.id(self.database, self.stage, batch.range.clone())
    }

    /// Handles the outcome of the oldest transaction in flight.
    async fn outcome(&mut self) -> Result<(), Error> {
        let Some((_, outcome)) = self.stream.next().await? else { return Ok(()) };
        let Some(work) = self.sent.pop_front() else { return Ok(()) };
        match outcome {
            Outcome::Committed(report) => self.committed_now(&work, report),
            Outcome::Refused(error) => self.rejected_now(work, error).await?,
            // These outcomes are consumed when the preceding rejection is handled.
            Outcome::NotApplied => {
                return Err(Error::new(
                    Code::Internal,
                    "a transaction was not applied, although none was rejected",
                ));
            }
        }
        Ok(())
    }

    fn committed_now(&mut self, work: &Work, report: Report) {
        self.window = (self.window * 2).min(MAX_IN_FLIGHT);
        self.tally.transactions.push(report.t);
        if matches!(work, Work::Split(_)) {
            return;
        }
        let lines = work.lines().iter().filter(|line| !line.is_rest);
        self.bar.inc(lines.clone().count() as u64);
        let effects: Vec<Effect> = lines.map(|line| self.effect_of(line.at)).collect();
        if report.replayed && report.t <= self.file.start_t {
            self.tally.skipped += effects.len();
        } else {
            effects.into_iter().for_each(|effect| self.tally.count(effect));
            self.tally.datoms += report.datom_count;
        }
        if !matches!(self.stage, Stage::Whole) {
            self.names.extend(report.tempids);
        }
        if report.replayed {
            self.note_unreported_names(work);
        }
    }

    /// Gives [`UNKNOWN_ID`] to the names without an id that the committed `work` has defined.
    fn note_unreported_names(&mut self, work: &Work) {
        if !matches!(self.stage, Stage::Entities | Stage::Bare(_) | Stage::Reserved) {
            return;
        }
        let (mut entities, known) = (self.file.entities(false), self.stage.names());
        for form in work.lines().iter().filter_map(|line| entities.read(line.at).ok().flatten()) {
            if let Some(name) = name_of(&form).filter(|name| !known.is_some_and(|it| it.contains_key(*name)))
            {
                self.names.entry(name.to_owned()).or_insert(UNKNOWN_ID);
            }
        }
    }

    /// Whether an earlier run has committed `work`, whose id is in use, with ids of names that are now unknown.
    async fn is_committed_with_lost_ids(&self, work: &Work) -> Result<bool, Error> {
        let has_lost_ids = self.stage.names().is_some_and(|names| names.values().any(|id| *id == UNKNOWN_ID));
        Ok(has_lost_ids && !is_marker(self.client, self.database, self.transaction(work).0).await?)
    }

    /// Counts `work` as the import of an earlier run, without a report.
    fn skip_committed(&mut self, work: &Work) {
        let count = work.lines().iter().filter(|line| !line.is_rest).count();
        self.bar.inc(count as u64);
        self.tally.skipped += count;
        self.note_unreported_names(work);
    }

    /// The effect of a committed line. If the first line with its key was rejected, it has the effect of that one.
    fn effect_of(&mut self, at: usize) -> Effect {
        let first = self.file.firsts.get(&at).copied();
        let replaced = first.filter(|first| self.rejections.has(*first) && self.replaced.insert(*first));
        self.file.effects[replaced.unwrap_or(at)]
    }

    /// Requeues a rejected batch line by line, followed by everything that was sent after it.
    async fn rejected_now(&mut self, work: Work, error: Error) -> Result<(), Error> {
        replacement::unsupported(&error).map_or(Ok(()), Err)?;
        let is_known = is_committed_otherwise(&error);
        let is_skipped = is_known && self.is_committed_with_lost_ids(&work).await?;
        let continues = match &work {
            _ if is_skipped => true,
            // An earlier run sent it line by line.
            Work::Whole(_) => is_known || is_about_the_data(&error),
            Work::Split(_) => false,
            Work::Line(..) => is_about_the_data(&error),
        };
        if !continues {
            return Err(if is_known { read_otherwise(self.file, &work) } else { error });
        }
        self.window = 1;
        while let Some((_, outcome)) = self.stream.next().await? {
            debug_assert!(matches!(outcome, Outcome::NotApplied), "nothing behind a refusal is applied");
        }
        self.sent.drain(..).rev().for_each(|behind| self.todo.push_front(behind));
        if is_skipped {
            self.skip_committed(&work);
            return Ok(());
        }
        match work {
            Work::Whole(batch) | Work::Split(batch) => {
                Work::lines_of(&batch).rev().for_each(|line| self.todo.push_front(line));
            }
            // The cause of that rejection may have been removed since.
            Work::Line(batch, place) if error.code() == Code::TransactionIdReused => {
                *self.used_ids.entry(batch.lines[place].at).or_default() += 1;
                self.todo.push_front(Work::Line(batch, place));
            }
            Work::Line(batch, place) => {
                let line = &batch.lines[place];
                let error = placed(error, line, self.file.source.piece(line.at));
                self.rejected(line.at, hinted(error, self.file.source.format), line.is_rest);
            }
        }
        Ok(())
    }

    /// True when the database has any of the unique values that several lines of the batch name.
    async fn meets(&self, batch: &Batch) -> Result<bool, Error> {
        for (attribute, values) in batch.shared() {
            if values.iter().any(|value| !is_plain(value)) {
                return Ok(true);
            }
            let query = format!("[:find ?v . :in $ [?v ...] :where [_ {attribute} ?v] :limit 1]");
            let values: Vec<String> = values.iter().map(ToString::to_string).collect();
            let args = [format!("[{}]", values.join(" "))];
            let found = async {
                self.client.query(self.database, &query, &args, &Read::default()).await?.next().await
            };
            match found.await {
                Ok(None) => {}
                Ok(Some(_)) => return Ok(true),
                // An invalid value or an unknown ident hides whether the others exist.
                Err(error) if error.kind() == Kind::Incorrect => return Ok(true),
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    async fn committed(&self, id: TxId) -> Result<bool, Error> {
        Ok(self.client.transaction_status(self.database, id).await?.is_some())
    }

    /// Records which lines have no value to import.
    pub fn skipped(&mut self, lines: Vec<usize>) {
        self.rejections.skip(lines);
    }

    /// Registers a rejected line with its error. If its entity `is_made`, only its references were rejected.
    pub fn rejected(&mut self, at: usize, error: Error, is_made: bool) {
        // A line whose entity was created has already been counted.
        if self.rejections.add(self.file, at, error, is_made) && !is_made {
            self.bar.inc(1);
        }
    }
}

fn text_of(lines: impl Iterator<Item = impl AsRef<str>>) -> String {
    let mut text = String::from("[");
    for line in lines {
        text.push_str(line.as_ref());
        text.push('\n');
    }
    text.push(']');
    text
}

/// Adjusts the span to the text in the file, or removes it if a different text was sent.
fn placed(error: Error, line: &Line, piece: &str) -> Error {
    match error.span().filter(|_| piece.starts_with(&line.text)) {
        // A bracket was sent before the line.
        Some(span) => {
            error.moved_to(Span { start: span.start.saturating_sub(1), end: span.end.saturating_sub(1) })
        }
        None => error.without_span(),
    }
}

/// The error for a transaction id that an earlier run used for different content.
fn read_otherwise(file: &ImportFile, work: &Work) -> Error {
    let at = match work {
        Work::Whole(batch) | Work::Split(batch) => batch.range.start,
        Work::Line(batch, place) => batch.lines[*place].at,
    };
    let place = format!("{}:{}", file.path.display(), file.source.line(at));
    Error::new(
        Code::TransactionIdReused,
        format!("{place}: records from here on were imported before, but are read differently now"),
    )
    .hint(
        "the schema or the version of annals has changed since then, or an entity was excised; import a copy of the file \
         with only the records that the database does not have, because --again would duplicate those without a key",
    )
}

/// Rewords an error about a reference in terms of the file format, with a hint that applies to imports.
fn hinted(error: Error, format: Format) -> Error {
    if matches!(error.code(), Code::NotAnEntity | Code::EntityNotFound) && format != Format::Edn {
        let is_lookup = error.message().starts_with('[');
        return error.hint(if is_lookup { "import the record that has this key first" } else { LINK_HINT });
    }
    if error.code() != Code::TempidNotAnEntity {
        return error;
    }
    if format == Format::Edn {
        return error.hint(
            "a tempid is local to its line: refer to other lines by a unique attribute, {:person/email \"…\"}, \
             or write #annals/name \"…\" in both lines",
        );
    }
    let named = error.details().iter().find(|(detail, name)| detail == "value" && name.starts_with('"'));
    let message = match named {
        Some((_, name)) => format!("the record refers to {name}, but no imported record has that db/id"),
        None => "the record refers to an entity that has no attributes".to_owned(),
    };
    let rewritten = Error::new(error.code(), message).hint(
        "give that db/id to the intended record, or identify it by a unique attribute: \
         {\"person/email\": \"…\"}",
    );
    match error.detail("attribute") {
        Some(attribute) => rewritten.with("attribute", attribute),
        None => rewritten,
    }
}

/// True if the data caused the rejection, so that sending the lines individually may succeed.
pub fn is_about_the_data(error: &Error) -> bool {
    let data = matches!(error.kind(), Kind::Incorrect | Kind::Conflict | Kind::Unsupported);
    let size = matches!(error.code(), Code::TransactionTooLarge | Code::MessageTooLarge);
    let is_deleted = error.code() == Code::EntityNotFound;
    (data || size || is_deleted)
        && !matches!(error.code(), Code::DbName | Code::Config)
        && !is_committed_otherwise(error)
}

/// Whether the id belongs to a transaction with other data, and was not used up by a rejection.
fn is_committed_otherwise(error: &Error) -> bool {
    error.code() == Code::TransactionIdReused && error.detail("rejected").is_none()
}

/// True for a value that can be a query input as it is, unlike a nested entity or a lookup ref.
fn is_plain(value: &Edn) -> bool {
    !matches!(value.node, Node::Map(_) | Node::Vector(_) | Node::List(_) | Node::Set(_) | Node::Nil)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_writes_json_is_told_nothing_of_tempids() {
        let error = || Error::new(Code::TempidNotAnEntity, "the tempid").with("value", "\"b\"");
        let rewritten = hinted(error(), Format::Json);
        let hint = rewritten.hint_text().unwrap_or_default();
        assert!(rewritten.message().contains("\"b\"") && hint.contains("db/id"), "{rewritten:?}");
        assert!(!rewritten.message().contains("tempid") && !hint.contains("#annals/name"), "{rewritten:?}");
        assert!(hinted(error(), Format::Edn).hint_text().is_some_and(|hint| hint.contains("#annals/name")));
    }
}
