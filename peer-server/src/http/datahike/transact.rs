//! Transactions: Datahike's forms as those of Annals, and the report in Datahike's shape.

use std::collections::HashSet;

use annals_edn::{Code, Edn, Error, Keyword, Node};
use annals_peer::db::Schema;
use annals_server::Caller;
use annals_server::front_end::Response;
use annals_wire::v1::transaction_data::Data;
use annals_wire::value::without_schema;
use annals_wire::{Rows, v1};
use bytes::Bytes;

use super::arguments::{Arguments, Strings, expected, integer, is_keyword, items, name_of, remove};
use super::call::Call;
use super::datoms::datom;
use super::pointers::{self, Commit, DATOM_TAG};
use super::writer::{REPORT_TAG, map_of};
use crate::Result;
use crate::api::{Api, Description};

/// The tempid of the transaction itself, in Annals and in Datahike.
const OWN_TEMPID: &str = "annals.tx";
const CURRENT_TX: &str = "db/current-tx";
const NUMBER_TYPE: &str = "db.type/number";
/// The properties that make a map with an ident the declaration of an attribute.
const PROPERTIES: [&str; 6] =
    ["db/valueType", "db/cardinality", "db/unique", "db/index", "db/isComponent", "db/noHistory"];

/// A translated transaction.
pub struct Transaction {
    forms: Vec<v1::Value>,
    /// The declarations whose translation depends on the database, each with its position in `forms`.
    declarations: Vec<(usize, Edn)>,
    strings: Strings,
    /// The tempids that are numbers. A report names all tempids by strings.
    numbers: HashSet<i64>,
    /// The `:tx-meta`.
    meta: Vec<(Edn, Edn)>,
}

/// `transact`
pub async fn transact(mut call: Call) -> Result<Response> {
    let (name, mut transaction) = call.arguments(read).await?;
    let (api, caller, format) = (call.api(), &call.caller, call.format);
    let (numbers, meta) = (std::mem::take(&mut transaction.numbers), std::mem::take(&mut transaction.meta));
    let report = transaction.commit(api, caller, &name, call.wants_value).await?;
    if !call.wants_value {
        return Ok(format.respond(&Edn::nil()));
    }
    let after = Commit::new(&name, &report.incarnation, report.t);
    let before = after.parent().unwrap_or_else(|| after.clone());
    // The transaction is committed, so it is reported even if one of its values has already been collected.
    let described = api.describe(caller, &after.value()).await.ok();
    let max_after = described.as_ref().map_or(0, |after| after.max_entity);
    let max_before =
        api.describe(caller, &before.value()).await.map_or(max_after, |before| before.max_entity);
    let schema = described.map_or_else(Schema::bootstrap, |after| after.schema);
    let entries = [
        ("db-before", before.form(max_before)),
        ("db-after", after.form(max_after)),
        ("tx-data", datoms(&report, &schema)?),
        ("tempids", tempids(&report, &numbers)),
        ("tx-meta", completed(meta, &report, &after)),
    ];
    Ok(format.respond(&Edn::tagged(REPORT_TAG, map_of(entries))))
}

fn read(arguments: &mut Arguments) -> Result<(String, Transaction)> {
    let name = pointers::connected(&arguments.take("a connection")?)?;
    let data = arguments.take("transaction data")?;
    let (mut data, strings) = arguments.strings.or_edn(data, "tx-data")?;
    let mut meta = None;
    if data.get("tx-data").is_some() {
        meta = remove(&mut data, "tx-meta");
        data = remove(&mut data, "tx-data").unwrap_or_else(Edn::nil);
    }
    let forms = items(data, "a vector of transaction forms, or a map with :tx-data")?;
    let mut transaction = Transaction::new(forms, strings)?;
    meta.map_or(Ok(()), |meta| transaction.annotate(meta))?;
    Ok((name, transaction))
}

impl Transaction {
    fn new(forms: Vec<Edn>, strings: Strings) -> Result<Transaction> {
        let (declarations, numbers, meta) = Default::default();
        let mut transaction = Transaction { forms: Vec::new(), declarations, strings, numbers, meta };
        forms.into_iter().filter(|form| !form.is_nil()).try_for_each(|form| transaction.push(form))?;
        Ok(transaction)
    }

    /// The transactions of an `:initial-tx`. Its declarations come first, because an attribute cannot be used in the
    /// transaction that installs it.
    pub fn initial(data: Edn, strings: Strings) -> Result<Vec<Transaction>> {
        let (mut data, strings) = strings.or_edn(data, "initial-tx")?;
        let data = remove(&mut data, "tx-data").unwrap_or(data);
        let forms = items(data, "a vector of transaction forms as :initial-tx")?;
        let (declarations, others): (Vec<Edn>, Vec<Edn>) = forms.into_iter().partition(is_declaration);
        let (composites, plain): (Vec<Edn>, Vec<Edn>) =
            declarations.into_iter().partition(|form| form.get("db/tupleAttrs").is_some());
        let parts = [plain, composites, others].into_iter().filter(|forms| !forms.is_empty());
        parts.map(|forms| Transaction::new(forms, strings)).collect()
    }

    /// Commits the transaction. The report has its datoms only `with_datoms`.
    pub async fn commit(
        mut self,
        api: &Api,
        caller: &Caller,
        name: &str,
        with_datoms: bool,
    ) -> Result<v1::TransactionReport> {
        if !self.declarations.is_empty() {
            let database = api.describe(caller, &pointers::current(name)).await?;
            for (at, form) in self.declarations {
                self.forms[at] = self.strings.value(declaration(form, &database))?;
            }
        }
        let request = v1::TransactRequest {
            database: name.to_owned(),
            tx_id: Bytes::copy_from_slice(uuid::Uuid::now_v7().as_bytes()),
            data: Some(v1::TransactionData { data: Some(Data::Forms(v1::ValueList { values: self.forms })) }),
            omit_datoms: !with_datoms,
            ..v1::TransactRequest::default()
        };
        let response = match with_datoms {
            true => api.transact_whole(caller, request).await?,
            false => api.transact(caller, request).await?,
        };
        Ok(response.report.unwrap_or_default())
    }

    fn push(&mut self, form: Edn) -> Result<()> {
        let mut form = operation(form)?;
        if let Node::Vector(parts) | Node::List(parts) = &mut form.node
            && let Some(entity) = parts.get_mut(1)
        {
            self.subject(entity);
        }
        self.translate_ids(&mut form);
        let is_incomplete = || form.get("db/cardinality").is_none() || has_number_type(&form);
        if is_declaration(&form) && is_incomplete() {
            self.declarations.push((self.forms.len(), form));
            self.forms.push(v1::Value::default());
        } else {
            self.forms.push(self.strings.value(form)?);
        }
        Ok(())
    }

    /// Asserts `:tx-meta` on the transaction's entity.
    fn annotate(&mut self, mut meta: Edn) -> Result<()> {
        remove(&mut meta, "db/commitId");
        self.meta = meta.as_map().ok_or_else(|| expected("a map as :tx-meta", &meta))?.to_vec();
        if self.meta.is_empty() {
            return Ok(());
        }
        let id = (Edn::keyword("db/id"), Edn::string(OWN_TEMPID));
        self.push(Edn::map(self.meta.iter().cloned().chain([id]).collect()))
    }

    /// Replaces `:db/current-tx`, and visits the ids of maps. The readers limit the depth.
    fn translate_ids(&mut self, form: &mut Edn) {
        match &mut form.node {
            Node::Keyword(name) if name.as_str() == CURRENT_TX => *form = Edn::string(OWN_TEMPID),
            Node::List(items) | Node::Vector(items) | Node::Set(items) => {
                items.iter_mut().for_each(|item| self.translate_ids(item));
            }
            Node::Map(entries) => entries.iter_mut().for_each(|(key, value)| {
                if is_keyword(key, "db/id") {
                    self.subject(value);
                }
                self.translate_ids(value);
            }),
            _ => {}
        }
    }

    /// Visits the entity that a form is about.
    fn subject(&mut self, entity: &mut Edn) {
        self.numbers.extend(integer(entity).filter(|id| *id < 0));
        if matches!(name_of(entity), Some(CURRENT_TX | "datahike.tx")) {
            *entity = Edn::string(OWN_TEMPID);
        }
    }
}

/// Translates a datom or an operation that Annals spells differently.
fn operation(mut form: Edn) -> Result<Edn> {
    if let Some((DATOM_TAG, datom)) = form.as_tagged() {
        let Some([e, a, v, rest @ ..]) = datom.as_seq() else { return Err(expected("a datom", datom)) };
        let name = if rest.get(1).and_then(Edn::as_bool) == Some(false) { "db/retract" } else { "db/add" };
        return Ok(Edn::vector(vec![Edn::keyword(name), e.clone(), a.clone(), v.clone()]));
    }
    let (Node::Vector(parts) | Node::List(parts)) = &mut form.node else { return Ok(form) };
    let unsupported = |name: &str, hint: &str| {
        Error::new(Code::Unsupported, format!("Annals does not support Datahike's :{name}")).hint(hint)
    };
    match parts.first().and_then(name_of) {
        Some("db.fn/retractAttribute") => {
            parts[0] = Edn::keyword("db/retract");
            parts.truncate(3);
        }
        Some(name @ ("db/purge" | "db.purge/entity" | "db.purge/attribute" | "db.history.purge/before")) => {
            return Err(unsupported(name, "erase data with {:db/excise ENTITY}; see docs/transactions.md"));
        }
        Some(name @ "db.fn/call") => {
            return Err(unsupported(name, "install a stored function; see docs/functions.md"));
        }
        _ => {}
    }
    Ok(form)
}

fn is_declaration(form: &Edn) -> bool {
    form.get("db/ident").is_some() && PROPERTIES.iter().any(|property| form.get(property).is_some())
}

fn has_number_type(form: &Edn) -> bool {
    form.get("db/valueType").and_then(name_of) == Some(NUMBER_TYPE)
}

/// Adds the default cardinality of a new attribute, and replaces `:db.type/number`. Such an attribute has no type where
/// that is allowed. Elsewhere it is a long, which rejects other numbers instead of changing them.
fn declaration(mut form: Edn, database: &Description) -> Edn {
    let ident = form.get("db/ident").and_then(name_of).map(Keyword::new);
    let is_new = ident.is_some_and(|ident| database.schema.attribute_of(&ident).is_none());
    let mut added = Vec::new();
    if is_new && form.get("db/cardinality").is_none() {
        added.push(("db/cardinality", "db.cardinality/one"));
    }
    if has_number_type(&form) {
        remove(&mut form, "db/valueType");
        if database.options.schema_on_write || form.get("db/unique").is_some() {
            added.push(("db/valueType", "db.type/long"));
        }
    }
    if let Node::Map(entries) = &mut form.node {
        entries.extend(added.into_iter().map(|(key, value)| (Edn::keyword(key), Edn::keyword(value))));
    }
    form
}

fn datoms(report: &v1::TransactionReport, schema: &Schema) -> Result<Edn> {
    let Some(chunk) = &report.datoms else { return Ok(Edn::vector(Vec::new())) };
    let rows = Rows::new(chunk)?;
    (0..rows.len())
        .filter_map(|row| datom(&rows, row, schema).transpose())
        .collect::<Result<_>>()
        .map(Edn::vector)
}

fn tempids(report: &v1::TransactionReport, numbers: &HashSet<i64>) -> Edn {
    let entry = |tempid: &v1::Tempid| {
        let number = tempid.name.parse::<i64>().ok().filter(|number| numbers.contains(number));
        let name = number.map_or_else(|| Edn::string(tempid.name.as_str()), Edn::long);
        (name, Edn::long(tempid.entity.cast_signed()))
    };
    let own = (Edn::keyword(CURRENT_TX), Edn::long(report.tx.cast_signed()));
    let others = report.tempids.iter().filter(|tempid| tempid.name != OWN_TEMPID);
    Edn::map(others.map(entry).chain([own]).collect())
}

/// The `:tx-meta` of a report.
fn completed(mut given: Vec<(Edn, Edn)>, report: &v1::TransactionReport, after: &Commit) -> Edn {
    given.retain(|(key, _)| !is_keyword(key, "db/txInstant"));
    given.push((Edn::keyword("db/txInstant"), Edn::instant(report.instant_ms)));
    given.push((Edn::keyword("db/commitId"), after.id()));
    let mut meta = Edn::map(given);
    without_schema(&mut meta);
    meta
}
