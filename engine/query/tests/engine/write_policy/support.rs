//! A database of documents that belong to tenants, and writers with policies.

use std::sync::Arc;

use annals_db::{Actor, Context, Db, Incarnation, Options, TxBody};
use annals_edn::{Edn, Error, read_one};
use annals_query::Datalog;
use annals_query::policy::{Policies, Policy};

const SCHEMA: &str = r#"[
 {:db/ident :d/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :d/key :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :d/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :d/secret :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :d/tag :db/valueType :db.type/long :db/cardinality :db.cardinality/many}
 {:db/ident :d/link :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :d/part :db/valueType :db.type/ref :db/cardinality :db.cardinality/many :db/isComponent true}
 {:db/ident :d/own? :db/fn {:params [?e ?t] :where [[?e :d/tenant ?t]]}}
 {:db/ident :d/open? :db/fn {:params [?e ?a ?t]
   :where [[?e :d/tenant ?t] [?a :db/ident ?i] [(!= ?i :d/secret)] [(!= ?i :d/pair)]]}}
 {:db/ident :d/append? :db/fn {:params [?e ?added ?t] :where [[?e :d/tenant ?t] [(true? ?added)]]}}
 {:db/ident :d/any? :db/fn {:params [?e] :where [[(some? ?e)]]}}
 {:db/ident :d/sum :db/fn {:params [?e] :where [[(q [:find (sum ?n) . :with ?d :where [?d :d/n ?n]] $) ?sum]]
   :tx [[:d/set ?e ?sum]]}}
 {:db/ident :d/set :db/fn {:params [?e ?n] :tx [[:db/add ?e :d/n ?n]]}}]"#;

/// A composite with a hidden member.
pub(crate) const PAIR: &str =
    "[{:db/ident :d/pair :db/valueType :db.type/tuple :db/tupleAttrs [:d/n :d/secret]
  :db/cardinality :db.cardinality/one}]";

/// The documents of the caller's tenant.
pub(crate) const OWN: &str = "(d/own? ?e ?claim/tenant)";
/// The same, without `:d/secret` and `:d/pair`.
pub(crate) const OPEN: &str = "(d/open? ?e ?a ?claim/tenant)";
/// Assertions about them.
pub(crate) const APPEND: &str = "(d/append? ?e ?added ?claim/tenant)";
pub(crate) const ANY: &str = "(d/any? ?e)";

/// The key `ann` of tenant `a`.
pub(crate) struct Writer {
    pub(crate) actor: Actor,
    pub(crate) explain: bool,
    /// the read and write predicates
    policy: Option<(Vec<Edn>, Vec<Edn>)>,
    policies: Policies,
    functions: Datalog,
}

impl Writer {
    pub(crate) fn unrestricted() -> Writer {
        let claims = [("tenant".to_owned(), Edn::string("a"))].into();
        let actor = Actor::new("key:ann".into(), claims);
        Writer {
            actor,
            explain: false,
            policy: None,
            policies: Policies::default(),
            functions: Datalog::default(),
        }
    }

    pub(crate) fn new(read: &[&str], write: &[&str]) -> Writer {
        let parsed = |calls: &[&str]| calls.iter().map(|call| read_one(call).expect("it parses")).collect();
        Writer { policy: Some((parsed(read), parsed(write))), ..Writer::unrestricted() }
    }

    pub(crate) fn transact(&self, db: &Db, text: &str) -> Result<Arc<TxBody>, Error> {
        let functions = ["d/sum".to_owned()];
        let policy = self.policy.as_ref();
        let policy = policy.map(|(read, write)| Policy { read: Some(read), write, functions: &functions });
        let context = context(&self.functions);
        self.policies.transact(db, db, &read_one(text)?, &context, &self.actor, policy, self.explain)
    }

    pub(crate) fn commit(&self, db: &Db, text: &str) -> Db {
        let body = self.transact(db, text).unwrap_or_else(|error| panic!("{text}: {error:?}"));
        db.fork().apply(&body).expect("it follows")
    }

    /// The datoms of `body` that are reported when `db` is the present.
    pub(crate) fn report(&self, db: &Db, body: &TxBody) -> Vec<String> {
        let read = self.policy.as_ref().map(|(read, _)| &read[..]);
        let body = self.policies.report(db, db, body, read, &self.actor).expect("there is no store");
        let show = |datom: &annals_db::Datom| {
            let a = db.schema().ident(datom.a.entity()).expect("it is an attribute");
            let sign = if datom.added { '+' } else { '-' };
            format!("{sign}{} {a} {}", datom.e, annals_db::form::form(&datom.v))
        };
        body.datoms.iter().map(show).collect()
    }

    /// Everything that the caller receives: the report, or the error with its details.
    pub(crate) fn response(&self, db: &Db, text: &str) -> String {
        match self.transact(db, text) {
            Ok(body) => {
                let after = db.fork().apply(&body).expect("it follows");
                format!("{:?} {}", body.tempids, self.report(&after, &body).join(", "))
            }
            Err(error) => format!("{error:?}"),
        }
    }

    /// The code of the rejection, or `OK`.
    pub(crate) fn outcome(&self, db: &Db, text: &str) -> &'static str {
        self.transact(db, text).map_or_else(|error| error.code().as_str(), |_| "OK")
    }
}

pub(crate) fn context(functions: &Datalog) -> Context<'_> {
    Context { now: 1_700_000_000_000, functions, ..Context::default() }
}

/// Applies transactions without a policy.
pub(crate) fn with(db: &Db, texts: &[&str]) -> Db {
    texts.iter().fold(db.clone(), |db, text| Writer::unrestricted().commit(&db, text))
}

pub(crate) fn empty(options: Options) -> Db {
    with(&Db::empty(Incarnation(1), options), &[SCHEMA])
}

/// Document 1 of tenant `a`, and document 2 of tenant `b`.
pub(crate) fn documents() -> Db {
    let data = r#"[{:db/id 1 :d/tenant "a" :d/key "mine" :d/n 10 :d/secret 4711}
                   {:db/id 2 :d/tenant "b" :d/key "theirs" :d/n 4712}]"#;
    with(&empty(Options::default()), &[data])
}
