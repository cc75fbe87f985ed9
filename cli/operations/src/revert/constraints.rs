//! Turns off the constraints that a range has added, while its earlier transactions are reverted.
//!
//! An import adds constraints last, because its rows can refer to later ones. Its revert passes through the same incomplete
//! states. A *suspension* is a transaction that retracts those constraints. It is recorded as a revert of t 0, and its
//! restoration as a revert of the suspension, so a later run finds and completes it. Constraints that the data from
//! before the range violates could not be restored, so they are never suspended.
//!
//! Exempting the reverts instead would leave data that violates a declared constraint, and one transaction for the
//! whole range would have no bound on its size.

use annals_edn::{Code, Edn, Error, Kind, read_one};

use super::record::Record;
use crate::export::constraints::{ALWAYS, CONSTRAINTS, PREDICATES, TARGET};
use crate::export::reader::Reader;
use crate::history::entity::keeps_history;
use crate::history::log::{Datom, Log, TX_BASE, Transaction, at};
use crate::schema::blockers::fails;

/// The t whose reverts are the suspensions. No transaction has it.
const SUSPENDED_T: i64 = 0;

/// The constraints that a range has added and this run has not suspended, each with its t, oldest first.
#[derive(Default)]
pub(super) struct AddedConstraints(Vec<(i64, Datom)>);

impl AddedConstraints {
    /// Notes those of the next transaction.
    pub(super) fn extend(&mut self, transaction: &Transaction) {
        for datom in transaction.datoms.iter().filter(|datom| is_constraint(datom)) {
            match datom.added {
                true => self.0.push((transaction.t, datom.clone())),
                false => self.0.retain(|(_, it)| (it.e, &it.a, &it.v) != (datom.e, &datom.a, &datom.v)),
            }
        }
    }

    pub(super) fn has_any_since(&self, t: i64) -> bool {
        self.0.last().is_some_and(|(added_t, _)| *added_t >= t)
    }

    /// If they may have caused `error` in the revert of `t`, removes those that are not older, and returns their suspension.
    /// `from` is the first t of the range.
    pub(super) async fn take_suspension(
        &mut self,
        reader: &Reader<'_>,
        (from, t): (i64, i64),
        error: &Error,
    ) -> Result<Option<String>, Error> {
        let is_violation = matches!(
            error.code(),
            Code::AttrPred
                | Code::EntityAttr
                | Code::EntityPred
                | Code::ReferenceNotFound
                | Code::EntityReferenced
        );
        if !is_violation || !self.has_any_since(t) {
            return Ok(None);
        }
        let first = self.0.partition_point(|(added_t, _)| *added_t < t);
        for (_, constraint) in &self.0[first..] {
            if !held_before(reader, from, constraint).await? {
                return Ok(None);
            }
        }
        Ok(Some(tx_data("retract", self.0.split_off(first).iter().map(|(_, datom)| datom))))
    }
}

/// Whether the data from before t `from` is known to satisfy `constraint`. Without history, there must be none that it guards.
async fn held_before(reader: &Reader<'_>, from: i64, constraint: &Datom) -> Result<bool, Error> {
    let Datom { e, a, v, .. } = constraint;
    let guarded = if a.as_str() == ALWAYS { v.to_string() } else { e.to_string() };
    let facts = format!("[?guarded-e {guarded} ?guarded-v ?guarded-tx] [(< ?guarded-tx {})]", TX_BASE + from);
    if !keeps_history(reader).await? {
        return is_empty(reader, &facts).await;
    }
    let mut before = reader.present();
    before.read.view.as_of = Some(at(from - 1));
    if is_empty(&before, &facts).await? {
        return Ok(true);
    }
    for violation in violations(reader, constraint).await? {
        if !is_empty(&before, &format!("{facts} {violation}")).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// A clause for each way in which the value `?guarded-v` of the entity `?guarded-e` can violate a constraint.
async fn violations(reader: &Reader<'_>, Datom { e, a, v, .. }: &Datom) -> Result<Vec<String>, Error> {
    Ok(match a.as_str() {
        PREDICATES => vec![failure(reader, v, "?guarded-v").await?],
        ALWAYS => {
            let query = format!("[:find ?v :where (or [{e} :db.entity/attrs ?v] [{e} :db.entity/preds ?v])]");
            let mut clauses = Vec::new();
            for row in reader.rows(&query, &[]).await? {
                clauses.push(match row[0].as_keyword() {
                    Some(required) => format!("(not [?guarded-e {required}])"),
                    None => failure(reader, &row[0], "?guarded-e").await?,
                });
            }
            clauses
        }
        TARGET if v.as_keyword().is_some_and(|it| it.as_str() != "db/id") => {
            vec![format!("(not [?guarded-v {v}])")]
        }
        _ => vec!["(not [?guarded-v _ _])".to_owned()],
    })
}

/// The clauses that `argument` fails `predicate`. A stored one is inlined, because a query of the past would call its past
/// definition, and the range may have added it.
async fn failure(reader: &Reader<'_>, predicate: &Edn, argument: &str) -> Result<String, Error> {
    let query =
        "[:find ?body :in $ ?name :where [(keyword ?name) ?ident] [?f :db/ident ?ident] [?f :db/fn ?body]]";
    let rows = reader.rows(query, &[Edn::string(predicate.to_string()).to_string()]).await?;
    let inlined = || {
        let body = read_one(rows.first()?[0].as_str()?).ok().filter(|body| body.get("find").is_none())?;
        let [parameter] = body.get("params")?.as_seq()? else { return None };
        let clauses =
            String::from_iter(body.get("where")?.as_seq()?.iter().map(|clause| format!(" {clause}")));
        Some(format!("[(identity {argument}) {parameter}] (not-join [{parameter}]{clauses})"))
    };
    Ok(inlined().unwrap_or_else(|| fails(predicate, argument)))
}

/// Whether `clauses` match nothing. It is false if they cannot be evaluated, as when a predicate fails.
async fn is_empty(reader: &Reader<'_>, clauses: &str) -> Result<bool, Error> {
    match reader.rows(&format!("[:find ?guarded-e :where {clauses} :limit 1]"), &[]).await {
        Err(error) if error.kind() == Kind::Incorrect => Ok(false),
        rows => Ok(rows?.is_empty()),
    }
}

/// Commits the result of [`AddedConstraints::take_suspension`].
pub(super) async fn suspend(reader: &Reader<'_>, suspension: &str) -> Result<u64, Error> {
    Record::read(reader, SUSPENDED_T).await?.commit(reader, suspension).await
}

/// The suspensions from t `from` on that have not been restored.
pub async fn open_suspensions(reader: &Reader<'_>, from: i64) -> Result<Vec<(i64, Record)>, Error> {
    let mut open = Vec::new();
    for t in Record::read(reader, SUSPENDED_T).await?.reverts.into_iter().filter(|t| *t >= from) {
        let record = Record::read(reader, t).await?;
        if record.reverts.is_empty() {
            open.push((t, record));
        }
    }
    Ok(open)
}

/// Turns on the constraints of the open suspensions.
pub(super) async fn restore(reader: &Reader<'_>, from: i64) -> Result<(), Error> {
    for (t, record) in open_suspensions(reader, from).await? {
        let suspension = Log::open(reader, Some(at(t)), Some(at(t + 1))).await?.next().await?;
        let retracted = suspension.iter().flat_map(|it| &it.datoms).filter(|datom| is_constraint(datom));
        record.commit(reader, &tx_data("add", retracted)).await.map_err(|error| {
            error.hint(format!("the constraints that t {t} turned off are still off; correct the data, and run the command again"))
        })?;
    }
    Ok(())
}

fn is_constraint(datom: &Datom) -> bool {
    CONSTRAINTS.contains(&datom.a.as_str())
}

fn tx_data<'d>(operation: &str, datoms: impl Iterator<Item = &'d Datom>) -> String {
    let forms = datoms.map(|Datom { e, a, v, .. }| format!("[:db/{operation} {e} {a} {v}]"));
    format!("[{}]", String::from_iter(forms))
}
