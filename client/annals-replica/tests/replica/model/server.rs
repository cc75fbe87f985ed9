//! A database with its writer, its read policy and its resume tokens.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;
use std::sync::Arc;

use annals_db::database::Restriction;
use annals_db::{Batch, Columns, Db, EntityId, Incarnation, Options, T, transact};
use annals_edn::{Code, Edn, Error, read_one};
use annals_live::{Answer, Cell, Definition, Subject, evaluate};
use annals_query::{Argument, Datalog, Prepared, QueryCtx};
use annals_results::Statement;
use annals_wire::db::{incarnation_to_wire, tx_data};
use annals_wire::v1::live_outcome::Outcome;
use annals_wire::{Message, encode_error, v1};
use bytes::Bytes;

use super::{count, row_text};

const ATTRIBUTES: [(&str, &str, &str); 13] = [
    ("member/user", "string", ""),
    ("member/team", "string", ""),
    ("person/name", "string", ":db/unique :db.unique/identity"),
    ("task/team", "string", ""),
    ("task/title", "string", ""),
    ("task/code", "string", ":db/unique :db.unique/identity"),
    ("task/owner", "ref", ""),
    ("task/serial", "long", ""),
    ("task/rank", "long", ""),
    ("task/secret", "string", ""),
    ("note/task", "ref", ""),
    ("note/serial", "long", ""),
    ("log/mark", "long", ""),
];
const FIRST_DATA: &str = r#"[{:member/user "ana" :member/team "red"} {:member/user "bo" :member/team "red"}
    {:member/user "bo" :member/team "blue"} {:person/name "Ana"} {:person/name "Bo"}
    {:db/ident :task/tags :db/valueType :db.type/string :db/cardinality :db.cardinality/many}]"#;
/// The read policy: a task is hidden from everyone who is not a member of its team.
const HIDDEN: &str = "[:find [?e ...] :in $ ?user :where [?e :task/team ?team]
    (not-join [?team ?user] [?m :member/user ?user] [?m :member/team ?team])]";

#[derive(Clone)]
pub struct Server(pub Rc<RefCell<State>>);

#[derive(Default)]
pub struct State {
    /// The database value at each t.
    pub values: Vec<Db>,
    /// The values of the earlier incarnations.
    deleted: Vec<Vec<Db>>,
    /// The data and the report of each id that the database has committed.
    commits: HashMap<Bytes, (Bytes, v1::TransactionReport)>,
    /// The ids and incarnations of the transactions that had an effect, in the order of their commits.
    pub log: Vec<(Bytes, u128)>,
    /// The users without a grant.
    pub revoked: BTreeSet<String>,
    /// The transactions of streams that have ended. They can still reach the writer, in order.
    pub delayed: Vec<VecDeque<v1::LiveTransaction>>,
    /// The result that each resume token stands for.
    pub tokens: HashMap<Bytes, (String, v1::LiveScope, Arc<Answer>)>,
    /// Numbers the tokens and the transaction ids.
    pub last_serial: u64,
    /// By incarnation, t, user and scope.
    answers: HashMap<(u128, u64, String, Vec<u8>), Arc<Answer>>,
    hidden: HashMap<(u128, u64, String), Arc<Hidden>>,
    functions: Datalog,
    /// The number of times that the history was replaced. Each takes a second.
    resets: i64,
    /// Whether subscriptions to scopes whose query has this text are rejected as overloaded.
    pub overloaded: Option<&'static str>,
}

struct Hidden(BTreeSet<u64>);

struct Scope(Statement);

impl Server {
    /// A database with a schema, two people, and the users "ana" (team red) and "bo" (teams red and blue).
    pub fn new() -> Server {
        let server = Server(Rc::default());
        server.recreate();
        server
    }

    pub fn recreate(&self) {
        let mut state = self.0.borrow_mut();
        let old = std::mem::take(&mut state.values);
        state.deleted.push(old);
        state.values = vec![Db::empty(Incarnation(state.deleted.len() as u128), Options::default())];
        state.resets += 1;
        state.commits.clear();
        state.tokens.clear();
        state.delayed.clear();
        drop(state);
        let attribute = |(name, kind, more): &(&str, &str, &str)| {
            format!(
                "{{:db/ident :{name} :db/valueType :db.type/{kind} :db/cardinality :db.cardinality/one {more}}}"
            )
        };
        self.commit(&format!("[{}]", ATTRIBUTES.iter().map(attribute).collect::<String>()));
        self.commit(annals_replica::DRAFT_SCHEMA);
        self.commit(FIRST_DATA);
    }

    /// Returns to the state at `t`, as from a snapshot of the disk. No stream may be open.
    pub fn roll_back(&self, t: u64) {
        let mut state = self.0.borrow_mut();
        let bodies = state.db().log(T(1), T(t + 1), usize::MAX).unwrap();
        state.values = vec![Db::empty(Incarnation(state.deleted.len() as u128), Options::default())];
        for body in bodies {
            let next = state.db().apply(&body).unwrap();
            state.values.push(next);
        }
        let incarnation = incarnation_to_wire(state.db().incarnation());
        state.commits.retain(|_, (_, report)| report.t <= t);
        state.commits.values_mut().for_each(|(_, report)| report.incarnation = incarnation.clone());
        state.resets += 1;
        (state.answers, state.hidden, state.delayed) = Default::default();
    }

    /// Replaces the database by a new incarnation from a backup at `t`.
    pub fn restore(&self, t: u64) {
        let old = self.0.borrow().values.clone();
        self.0.borrow_mut().deleted.push(old);
        self.0.borrow_mut().tokens.clear();
        self.roll_back(t);
    }

    /// Commits a transaction of another client, and returns its t.
    pub fn commit(&self, data: &str) -> u64 {
        self.0
            .borrow_mut()
            .apply(&read_one(data).unwrap(), None)
            .unwrap_or_else(|error| panic!("{data}: {error}"))
            .t
    }

    pub fn db(&self) -> Db {
        self.0.borrow().db().clone()
    }

    pub fn basis(&self) -> u64 {
        self.db().basis().0
    }

    /// The result of a query on the current database, without a policy.
    pub fn query(&self, query: &str) -> Edn {
        answer(query, &[Argument::Db(self.db())]).unwrap()
    }

    /// The datoms that `user` may read of `scope`, at a basis of any incarnation.
    pub fn datoms(&self, at: (u128, u64), user: &str, scope: &v1::LiveScope) -> BTreeSet<String> {
        let datoms = self.0.borrow_mut().answer(at, user, scope).difference(&Answer::default()).asserted;
        datoms.iter().map(|row| row_text(row.cells().map(Cell::into_form))).collect()
    }
}

impl State {
    pub fn db(&self) -> &Db {
        self.values.last().unwrap()
    }

    pub fn point(&self, t: u64) -> Option<v1::HistoryPoint> {
        let row = self.db().transaction(T(t)).unwrap()?;
        let fingerprint = row.client_id.map_or(0, |id| !id).to_be_bytes().to_vec().into();
        Some(v1::HistoryPoint { t, instant_ms: row.instant, fingerprint })
    }

    pub fn check_history(&self, point: &v1::HistoryPoint) -> Result<(), Error> {
        let is_same = |own: v1::HistoryPoint| {
            own.instant_ms == point.instant_ms && [Bytes::new(), own.fingerprint].contains(&point.fingerprint)
        };
        match point.t == 0 || self.point(point.t).is_some_and(is_same) {
            true => Ok(()),
            false => Err(Error::new(Code::Diverged, "the history does not have the point")),
        }
    }

    pub fn answer(
        &mut self,
        (incarnation, t): (u128, u64),
        user: &str,
        scope: &v1::LiveScope,
    ) -> Arc<Answer> {
        let db = &self.deleted.get(incarnation as usize).unwrap_or(&self.values)[t as usize];
        let hidden = self.hidden.entry((incarnation, t, user.to_owned())).or_insert_with(|| {
            let found = answer(HIDDEN, &[Argument::Db(db.clone()), Argument::Form(Edn::string(user))]);
            let ids = found.iter().flat_map(|ids| ids.as_seq().unwrap());
            Arc::new(Hidden(ids.map(|id| id.as_long().unwrap() as u64).collect()))
        });
        let answer = self.answers.entry((incarnation, t, user.to_owned(), scope.encode_to_vec()));
        let answer = answer.or_insert_with(|| {
            let subject = v1::subscription::Subject::Scope(scope.clone());
            let scope = Scope(Statement::parse(Some(&subject), db, |_| Arc::default()).unwrap());
            evaluate(&scope, &db.restricted(hidden.clone()), &Default::default()).unwrap().answer
        });
        answer.clone()
    }

    /// Commits a transaction of a stream at most once. Returns its outcome, and the t of the first update that can have it.
    pub fn write(&mut self, transaction: &v1::LiveTransaction) -> (u64, v1::LiveOutcome) {
        let (tx_id, data) = (transaction.tx_id.clone(), transaction.data.clone().unwrap());
        let request = Bytes::from(data.encode_to_vec());
        let result = match self.commits.get(&tx_id) {
            Some((committed, report)) if *committed == request => {
                count("duplicate of a committed transaction");
                Ok(report.clone())
            }
            Some((committed, _)) => {
                assert!(committed.is_empty(), "a transaction was resent with other bytes: {data:?}");
                count("duplicate of a rejected transaction");
                Err(Error::new(
                    Code::TransactionIdReused,
                    "the transaction was rejected on an earlier stream",
                ))
            }
            None => {
                let checked = transaction.made_on.iter().try_for_each(|point| self.check_history(point));
                let forms = checked.and_then(|()| tx_data(self.db(), &data));
                let result = forms.and_then(|forms| self.apply(&forms, Some(&tx_id)));
                if let Ok(report) = &result {
                    self.commits.insert(tx_id.clone(), (request, report.clone()));
                    self.log.push((tx_id.clone(), self.db().incarnation().0));
                } else {
                    let report = self.apply(&Edn::vector(Vec::new()), Some(&tx_id)).unwrap();
                    self.commits.insert(tx_id.clone(), (Bytes::new(), report));
                }
                result
            }
        };
        let outcome = result.map_or_else(|error| Outcome::Rejected(encode_error(&error)), Outcome::Committed);
        let t = self.commits[&tx_id].1.t;
        (
            t,
            v1::LiveOutcome {
                tx_id,
                outcome: Some(outcome),
                fingerprint: self.point(t).unwrap().fingerprint,
            },
        )
    }

    fn apply(&mut self, forms: &Edn, id: Option<&Bytes>) -> Result<v1::TransactionReport, Error> {
        let db = self.db();
        let context = annals_db::Context {
            now: 1_700_000_000_000 + 1000 * (db.basis().0 as i64 + self.resets - 1),
            limits: Default::default(),
            functions: &self.functions,
            client_id: id.map(|id| u128::from_be_bytes(id[..].try_into().unwrap())),
            request_hash: BuildHasherDefault::<DefaultHasher>::default().hash_one(id),
            ..Default::default()
        };
        let body = transact(db, forms, &context)?;
        let tempids = body.tempids.iter().map(|(name, e)| v1::Tempid { name: name.to_string(), entity: e.0 });
        let report = v1::TransactionReport {
            incarnation: incarnation_to_wire(db.incarnation()),
            t: body.t.0,
            tx: EntityId::of_tx(body.t).0,
            instant_ms: body.instant,
            tempids: tempids.collect(),
            ..Default::default()
        };
        let after = db.apply(&body)?;
        if after.last_excision()? == body.t {
            self.tokens.clear();
        }
        self.values.push(after);
        Ok(report)
    }
}

fn answer(query: &str, arguments: &[Argument]) -> Result<Edn, Error> {
    annals_query::answer(&Prepared::new(&read_one(query)?, arguments)?, arguments, QueryCtx::default())
}

impl Definition for Scope {
    fn bind(&self, db: &Db) -> Result<Subject, Error> {
        self.0.bind(db.clone(), None)
    }
}

impl Restriction for Hidden {
    fn columns(&self) -> Columns {
        Columns::E
    }

    fn keep(&self, rows: &Batch) -> Result<Vec<bool>, Error> {
        self.keep_entities(&rows.e)
    }

    fn keep_entities(&self, entities: &[u64]) -> Result<Vec<bool>, Error> {
        entities.iter().map(|e| self.keep_entity(*e)).collect()
    }

    fn keep_entity(&self, e: u64) -> Result<bool, Error> {
        Ok(!self.0.contains(&e))
    }
}
