//! The transactions that changed one entity, with only its datoms and their own annotations.
//!
//! They come from the history of the entity, so the cost follows its versions. A database without history has them only
//! in its log, which is then read instead.

use std::collections::{BTreeMap, VecDeque};

use annals_client::Edn;
use annals_edn::{Code, Error};
use annals_wire::v1::{DatomsMode, IndexKind, TimePoint};

use super::log::{Datom, Log, TX_BASE, TX_INSTANT, Transaction, at, first_t};
use super::names::{MAX_ENTITIES, Names};
use crate::export::reader::Reader;
use crate::report::note;

/// The versions of an entity, oldest first.
pub struct Versions<'a> {
    reader: Reader<'a>,
    names: Names,
    /// The versions whose annotations have not been read yet.
    pending: BTreeMap<i64, Vec<Datom>>,
    ready: VecDeque<Transaction>,
    /// The latest t of the database when the versions were read.
    pub basis_t: u64,
}

/// The id of an entity that is given as an id, an ident or a lookup ref. It may have been deleted.
///
/// # Errors
/// `NOT_AN_ENTITY` if no entity has ever had that name; the errors of an invalid identifier.
pub async fn identify(reader: &Reader<'_>, entity: &str) -> Result<i64, Error> {
    let mut reader = reader.history();
    reader.read.view.since = None;
    let query = "[:find ?e :in $ ?name :where [(entid $ ?name) ?e]]";
    let rows = reader.rows(query, &[entity.to_owned()]).await.map_err(Error::without_span)?;
    rows.first().and_then(|row| row[0].as_long()).ok_or_else(|| {
        Error::new(
            Code::NotAnEntity,
            format!("{entity} does not identify an entity, whether current or deleted"),
        )
        .hint("check the value and its type, or specify the entity id")
    })
}

/// Whether the database can be read as of an earlier t.
///
/// # Errors
/// The request fails.
pub async fn keeps_history(reader: &Reader<'_>) -> Result<bool, Error> {
    let mut first = reader.present();
    first.read.view.as_of = Some(at(0));
    match first.rows("[:find ?e :where [?e :db/ident :db/ident]]", &[]).await {
        Err(error) if error.code() == Code::BasisCollected => Ok(false),
        rows => rows.map(|_| true),
    }
}

/// The part of `transaction` that is about `entity` or about itself, if it changed `entity`.
pub fn part_of(mut transaction: Transaction, entity: i64) -> Option<Transaction> {
    let own = transaction.entity();
    transaction.datoms.retain(|datom| datom.e == entity || datom.e == own);
    transaction.datoms.iter().any(|datom| datom.e == entity).then_some(transaction)
}

/// The next transaction of `log` that changed `entity`.
///
/// # Errors
/// The result stream fails.
pub async fn next_in(log: &mut Log, entity: i64) -> Result<Option<Transaction>, Error> {
    while let Some(transaction) = log.next().await? {
        if let Some(part) = part_of(transaction, entity) {
            return Ok(Some(part));
        }
    }
    Ok(None)
}

/// Names the attributes that have ever had `:db/noHistory`. Only the whole log shows whether an entity has had one of them.
async fn note_missing_versions(reader: &Reader<'_>, names: &Names) -> Result<(), Error> {
    let mut reader = reader.present().history();
    reader.read.filters.clear();
    let rows = reader.rows("[:find ?a :where [?a :db/noHistory true]]", &[]).await?;
    let attributes = rows.iter().filter_map(|row| names.attributes.get(&row[0].as_long()?));
    let mut attributes = Vec::from_iter(attributes.map(ToString::to_string));
    attributes.sort_unstable();
    if !attributes.is_empty() {
        note(format_args!(
            "changes of {} may be missing because of :db/noHistory; the log without --entity has them",
            attributes.join(", ")
        ));
    }
    Ok(())
}

impl<'a> Versions<'a> {
    /// Reads the versions of `entity` from `from` up to, but not including, `to`.
    ///
    /// # Errors
    /// A request fails.
    pub async fn read(
        reader: &Reader<'a>,
        entity: i64,
        (from, to): (Option<TimePoint>, Option<TimePoint>),
    ) -> Result<Versions<'a>, Error> {
        let Reader { client, database, read } = reader.history();
        let components = [entity.to_string()];
        let mut results =
            client.datoms(database, IndexKind::Eavt, DatomsMode::Datoms, &components, &read).await?;
        let mut pending = BTreeMap::<i64, Vec<Datom>>::new();
        while let Some(row) = results.next().await? {
            Datom::of(row).into_iter().for_each(|(t, datom)| pending.entry(t).or_default().push(datom));
        }
        let names = Names::read(reader).await?;
        note_missing_versions(reader, &names).await?;
        let mut range = [1, i64::MAX];
        for (bound, point) in range.iter_mut().zip([from, to]) {
            if let Some(point) = point {
                *bound = first_t(reader, point).await?.unwrap_or(i64::MAX);
            }
        }
        pending.retain(|t, _| (range[0]..range[1]).contains(t));
        let (reader, basis_t) = (reader.present().history(), results.header().basis_t);
        Ok(Versions { reader, names, pending, ready: VecDeque::new(), basis_t })
    }

    /// The next version.
    ///
    /// # Errors
    /// A query fails.
    pub async fn next(&mut self) -> Result<Option<Transaction>, Error> {
        if self.ready.is_empty() && !self.pending.is_empty() {
            self.annotate().await?;
        }
        Ok(self.ready.pop_front())
    }

    /// Adds the annotations to the oldest pending versions.
    async fn annotate(&mut self) -> Result<(), Error> {
        let versions = Vec::from_iter(std::iter::from_fn(|| self.pending.pop_first()).take(MAX_ENTITIES));
        let ids = Edn::vector(versions.iter().map(|(t, _)| Edn::long(TX_BASE + t)).collect());
        let query = "[:find ?tx ?a ?v :in $ [?tx ...] :where [?tx ?a ?v ?tx true]]";
        let mut annotations = BTreeMap::<i64, Vec<Datom>>::new();
        for row in self.reader.rows(query, &[ids.to_string()]).await? {
            let name = row[1].as_long().and_then(|a| self.names.attributes.get(&a));
            if let (Some(e), Some(a)) = (row[0].as_long(), name) {
                let datom = Datom { e, a: a.clone(), v: row[2].clone(), added: true };
                annotations.entry(e - TX_BASE).or_default().push(datom);
            }
        }
        for (t, mut own) in versions {
            own.retain(|datom| datom.e != TX_BASE + t);
            // This is the order of the log.
            own.chunk_by_mut(|one, other| one.a == other.a).for_each(|it| it.sort_by_key(|it| it.added));
            let mut datoms = [annotations.remove(&t).unwrap_or_default(), own].concat();
            datoms.sort_by_key(|datom| (datom.a.as_str() != TX_INSTANT, datom.e));
            self.ready.push_back(Transaction { t, datoms });
        }
        Ok(())
    }
}
