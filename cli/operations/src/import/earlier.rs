//! Examines an earlier run of the import of a file, before it is resumed or replayed. Writes nothing.
//!
//! The ids of a run's transactions follow from the batches of the file, so the file is parsed as for sending. A bulk load
//! has no such ids, but its transactions are consecutive.

use std::collections::{HashMap, HashSet};

use annals_client::{Client, Edn, TxId};
use annals_edn::{Error, Keyword, Node, read_one};
use annals_files::Unique;
use annals_files::plan::ID;
use futures_util::stream::{self, StreamExt, TryStreamExt};

use super::effect::{Effect, entries};
use super::file::ImportFile;
use super::loaded::Loaded;
use super::plan::Line;
use super::prepare::{Part, parse};
use super::presence::{CONCURRENT_LOOKUPS, CommittedRange, Presence, is_marker, is_schema};
use super::stages::{Names, Stage, name_of};
use crate::export::schema;

/// The search ends at a group of this many batches of which none is committed.
const LOOKUP_BATCHES: usize = 128;

/// How a run has written its records.
pub enum Written {
    /// In batches of this size.
    Batches(usize),
    /// In a bulk load from the first t to the second, apart from those that it has left.
    Load(u64, u64, Loaded),
}

/// The part of a record that one transaction has sent.
struct SentLine {
    at: usize,
    id: TxId,
    /// The number of entities that it has certainly written.
    min_entities: usize,
}

/// The transactions of one run.
struct RunLookup<'a> {
    client: &'a Client,
    database: &'a str,
    file: &'a ImportFile,
    identities: HashSet<Keyword>,
}

/// What the database has of the selected run of `file`.
///
/// # Errors
/// A request fails.
pub async fn presence(
    client: &Client,
    database: &str,
    file: &ImportFile,
    written: &Written,
) -> Result<Presence, Error> {
    let known = schema::known(client, database).await?;
    let identities = known.idents(|attribute| attribute.unique == Some(Unique::Identity));
    let lookup = RunLookup { client, database, file, identities };
    let ranges = match written {
        Written::Batches(size) => lookup.batches(*size).await?,
        Written::Load(first, last, loaded) => lookup.load(*first, *last, loaded).await?,
    };
    Presence::of(client, database, &ranges).await
}

impl RunLookup<'_> {
    async fn batches(&self, size: usize) -> Result<Vec<CommittedRange>, Error> {
        let mut found = Vec::new();
        for stage in self.stages()? {
            let mut batches = Vec::new();
            let size = if matches!(stage, Stage::Bare(_)) { usize::MAX } else { size };
            parse(self.file, &HashSet::new(), size, &stage, |part| {
                if let Part::Batch(batch) = part {
                    let lines = Vec::from_iter(batch.lines.iter().map(|line| self.sent(&stage, line)));
                    batches.push((self.file.id(self.database, &stage, batch.range), lines));
                }
                true
            });
            for some in batches.chunks(LOOKUP_BATCHES) {
                let lookups = stream::iter(some).map(|(id, lines)| self.batch(*id, lines));
                let outcomes: Vec<_> = lookups.buffered(CONCURRENT_LOOKUPS).try_collect().await?;
                // Batches are committed in order, apart from single ones of which no line could be sent.
                if outcomes.iter().all(Option::is_none) {
                    break;
                }
                found.extend(outcomes.into_iter().flatten().flatten());
            }
        }
        Ok(found)
    }

    /// Every stage that a run may have sent. Its batches do not depend on the ids of the names.
    fn stages(&self) -> Result<Vec<Stage>, Error> {
        if !self.file.has_names() {
            return Ok(vec![Stage::Whole]);
        }
        let mut names = HashMap::new();
        self.file.each_entity(false, |_, form| names.extend(name_of(&form).map(|it| (it.to_owned(), 0))))?;
        let names = Names::new(names);
        let (bare, linked) = (Stage::Bare(names.clone()), Stage::Linked(names.clone()));
        Ok(vec![Stage::Entities, bare, Stage::Reserved, linked, Stage::References(names)])
    }

    async fn load(&self, first: u64, last: u64, loaded: &Loaded) -> Result<Vec<CommittedRange>, Error> {
        let (unique, stage) = (HashSet::new(), Stage::Whole);
        let mut lines = self.file.lines(&unique, &stage);
        let all = (0..self.file.len()).filter_map(|at| Some(self.sent(&stage, &lines.read(at).ok()??)));
        let (left, others): (Vec<_>, Vec<_>) = all.partition(|it| loaded.left.binary_search(&it.at).is_ok());
        let mut found = self.lines(&left).await?;
        found.push(committed(first, last, &others));
        Ok(found)
    }

    /// `None` if the batch has not been sent.
    async fn batch(&self, id: TxId, lines: &[SentLine]) -> Result<Option<Vec<CommittedRange>>, Error> {
        match self.client.transaction_status(self.database, id).await? {
            None => Ok(None),
            Some(_) if is_marker(self.client, self.database, id).await? => self.lines(lines).await.map(Some),
            Some(t) => Ok(Some(vec![committed(t, t, lines)])),
        }
    }

    /// The transactions of lines that were sent individually.
    async fn lines(&self, lines: &[SentLine]) -> Result<Vec<CommittedRange>, Error> {
        let lookups = stream::iter(lines).map(|line| self.line(line));
        let found: Vec<_> = lookups.buffered(CONCURRENT_LOOKUPS).try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    async fn line(&self, line: &SentLine) -> Result<Option<CommittedRange>, Error> {
        let mut used_ids = 0;
        loop {
            let id = line_attempt_id(line.id, used_ids);
            let Some(t) = self.client.transaction_status(self.database, id).await? else { return Ok(None) };
            if !is_marker(self.client, self.database, id).await? {
                return Ok(Some(committed(t, t, std::slice::from_ref(line))));
            }
            used_ids += 1;
        }
    }

    fn sent(&self, stage: &Stage, line: &Line) -> SentLine {
        let form = read_one(&line.text).unwrap_or_else(|_| Edn::nil());
        let has_key = entries(&form).any(|(attribute, _)| self.identities.contains(attribute));
        let (new, effect) = (self.new_entities(&form, true), self.file.effects[line.at]);
        let is_first = has_key && !line.is_rest && effect != Effect::Merges;
        SentLine {
            at: line.at,
            id: self.file.line_id(self.database, stage, line.at),
            // An existing entity is written if it gets a new nested one.
            min_entities: new + usize::from(is_first && new > 0 && has_value(&form)),
        }
    }

    /// The number of entity maps in `form` that cannot identify an existing entity.
    fn new_entities(&self, form: &Edn, is_record: bool) -> usize {
        if let Node::List(items) | Node::Vector(items) | Node::Set(items) = &form.node {
            return items.iter().map(|item| self.new_entities(item, false)).sum();
        }
        if entries(form).any(|(attribute, _)| is_schema(attribute)) {
            return 0;
        }
        // A nested tempid may occur twice.
        let is_fresh = |id: &Edn| {
            is_record && id.as_str().is_some_and(|it| !it.ends_with(".tx") && !it.starts_with(':'))
        };
        let is_new = form.get(ID).is_none_or(is_fresh)
            && has_value(form)
            && entries(form).all(|(attribute, _)| !self.identities.contains(attribute));
        usize::from(is_new) + entries(form).map(|(_, value)| self.new_entities(value, false)).sum::<usize>()
    }
}

/// The id of a line's transaction after final rejections have used up `used_ids`.
pub fn line_attempt_id(first: TxId, used_ids: u32) -> TxId {
    TxId((u128::from_be_bytes(first.0) ^ u128::from(used_ids)).to_be_bytes())
}

fn committed(first: u64, last: u64, lines: &[SentLine]) -> CommittedRange {
    let min_entities = lines.iter().map(|line| line.min_entities).sum();
    CommittedRange { transactions: first..=last, min_entities }
}

/// True if an entity map certainly states a fact of its own entity.
fn has_value(form: &Edn) -> bool {
    entries(form).any(|(attribute, value)| {
        let is_single = !matches!(value.node, Node::Nil | Node::List(_) | Node::Vector(_) | Node::Set(_));
        is_single && ![ID, "db/ensure"].contains(&attribute.as_str()) && !attribute.name().starts_with('_')
    })
}
