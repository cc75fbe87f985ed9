//! `:transact` and `:with`, and the transaction report that both return.

use annals_edn::{Code, Edn, Error};
use annals_server::Caller;
use annals_wire::rows::Rows;
use annals_wire::{Message, v1};

use super::database::at_least;
use super::reply::{Attributes, Reply, unexpected};
use super::request::Write;
use crate::Result;
use crate::api::Api;

/// A transaction with the database values before and after it.
struct Report {
    report: v1::TransactionReport,
    before: v1::DatabaseValue,
    after: v1::DatabaseValue,
    is_speculative: bool,
}

pub(super) async fn transact(
    api: &Api,
    caller: &Caller,
    Write { request, swaps }: Write<v1::TransactRequest>,
    reply: Reply,
) -> Result<Vec<u8>> {
    let name = request.database.clone();
    let response = api.transact_whole(caller, request).await.map_err(|error| with_operands(error, &swaps))?;
    let report = response.report.ok_or_else(|| unexpected("the transaction has no report"))?;
    let t = report.t;
    let [before, after] = [t.saturating_sub(1), t].map(|t| at_least(&name, &report.incarnation, t));
    // This server has the transaction by now, unless it lags far behind. An earlier schema usually suffices then.
    let schema = at_least(&name, &report.incarnation, 0);
    let sent =
        Report { report, before, after, is_speculative: false }.send(api, caller, &schema, reply).await;
    // Any other code would imply that the transaction had no effect.
    sent.map_err(|error| {
        let message =
            format!("the transaction was committed at t {t}, but its report is unavailable: {error}");
        Error::new(Code::UnknownOutcome, message).with("t", t).hint("read the transaction with tx-range")
    })
}

pub(super) async fn with(
    api: &Api,
    caller: &Caller,
    Write { request, swaps }: Write<v1::SpeculateRequest>,
    reply: Reply,
) -> Result<Vec<u8>> {
    let after = request.database.clone().unwrap_or_default();
    let mut before = after.clone();
    before.with.pop();
    let mut response =
        api.speculate_whole(caller, request).await.map_err(|error| with_operands(error, &swaps))?;
    let report = response.reports.pop().ok_or_else(|| unexpected("the transaction has no report"))?;
    Report { report, before, after: after.clone(), is_speculative: true }
        .send(api, caller, &after, reply)
        .await
}

impl Report {
    /// Encodes the report, with the attribute ids of the database value `schema`.
    async fn send(
        self,
        api: &Api,
        caller: &Caller,
        schema: &v1::DatabaseValue,
        reply: Reply,
    ) -> Result<Vec<u8>> {
        let attributes = Attributes::new(api.describe(caller, schema).await?.schema);
        let bytes = self.report.encoded_len() + 2 * self.after.encoded_len();
        let entries = if self.is_speculative { 4 } else { 5 };
        reply.map(entries, bytes, move |reply| self.write(reply, attributes)).await
    }

    fn write(&self, reply: &mut Reply, mut attributes: Attributes) -> Result<()> {
        for (key, database) in [("db-before", &self.before), ("db-after", &self.after)] {
            reply.out.keyword(key);
            reply.write_database(database, self.is_speculative)?;
        }
        if !self.is_speculative {
            // The connection advances to these values.
            reply.out.keyword("dbs");
            reply.out.begin_array(Some(1));
            reply.write_database(&self.after, false)?;
            reply.out.end();
        }
        reply.out.keyword("tempids");
        reply.out.begin_map(self.report.tempids.len());
        for tempid in &self.report.tempids {
            reply.out.string(&tempid.name);
            reply.out.long(tempid.entity.cast_signed());
        }
        reply.out.end();
        let none = v1::Chunk::default();
        let rows = Rows::new(self.report.datoms.as_ref().unwrap_or(&none))?;
        reply.out.keyword("tx-data");
        reply.out.begin_array(Some(rows.len()));
        (0..rows.len()).try_for_each(|row| reply.write_datom(&rows, row, &mut attributes))?;
        reply.out.end();
        Ok(())
    }
}

/// Adds the details of a failed compare-and-swap under Datomic's names: the operands `e`, `a` and `v-old`, and the
/// actual value `v`.
fn with_operands(error: Error, swaps: &[(usize, Edn)]) -> Error {
    if error.code() != Code::CasFailed {
        return error;
    }
    let detail = |name| error.detail(name).map(str::to_owned);
    let index = detail("form").and_then(|index| index.parse::<usize>().ok());
    let form = swaps.iter().find(|(at, _)| Some(*at) == index).and_then(|(_, form)| form.as_seq());
    let [e, a, old] = match form {
        Some([_, e, a, old, _]) => [e, a, old].map(|operand| Some(operand.to_string())),
        // A stored function produced the form.
        _ => [detail("entity"), detail("attribute"), None],
    };
    let details = [("e", e), ("a", a), ("v-old", old), ("v", detail("value"))];
    let present = details.into_iter().filter_map(|(name, value)| Some((name, value?)));
    present.fold(error, |error, (name, value)| error.with(name, value))
}
