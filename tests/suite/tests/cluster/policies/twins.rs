//! Two databases that differ only in hidden values give identical responses, including errors.

use std::fmt::Debug;

use annals_client::Client;
use annals_suite::harness::Folder;
use annals_wire::error::{READ_TOKEN, REQUEST_ID};
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::v1::database_service_client::DatabaseServiceClient;
use annals_wire::v1::read_request::Request as Read;
use annals_wire::v1::read_response::Message;
use annals_wire::v1::transact_service_client::TransactServiceClient;
use annals_wire::{from_status, v1};
use tonic::{Response, Status};

use super::{User, rows_of};
use crate::messages::{as_of, history, latest, query};

const DOCS: usize = 400;
const NAMES: [&str; 2] = ["twin-1", "twin-2"];
/// The instant of speculative transactions.
const NOW_MS: i64 = 1_800_000_000_000;

const SCHEMA: &str = "
 {:db/ident :doc/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :doc/tenant :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :doc/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :doc/n :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :doc/tag :db/valueType :db.type/long :db/cardinality :db.cardinality/many}
 {:db/ident :doc/link :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :doc/read? :db/fn {:params [?e ?tenant] :where [[?e :doc/tenant ?tenant]]}}";

const QUERIES: &[&str] = &[
    "[:find ?e ?tag :where [?e :doc/tag ?tag]]",
    "[:find ?title ?n :where [?e :doc/title ?title] [?e :doc/n ?n]]",
    "[:find ?v :where [_ _ ?v]]",
    "[:find (pull ?e [* {:doc/link [*]} :doc/_link]) :where [?e :doc/id]]",
    "[:find (count ?e) (sum ?n) (max ?title) :where [?e :doc/n ?n] [?e :doc/title ?title]]",
    "[:find ?title :where [_ :doc/link ?to] [?to :doc/title ?title]]",
    "[:find ?e :where [?e :doc/id] (not [_ :doc/link ?e])]",
    "[:find ?x :where [_ :doc/n ?n] [(quot 100 ?n) ?x]]",
    "[:find ?x :where [_ :doc/title ?title] [(inc ?title) ?x]]",
    "[:find ?n :where [[:doc/id 1] :doc/n ?n]]",
    "[:find ?n :where [?e :doc/n ?n] :order-by [[?n :desc]] :limit 3]",
    // Whether these fail depends on the plan. Only the first twin has hidden facts that match the last clauses.
    "[:find ?z :where [?m :doc/id 0] [?m :doc/title ?t] [(subs ?t 99) ?z] [?z :doc/n 0]]",
    "[:find ?z :where [?m :doc/id 0] [?m :doc/title ?t] [(subs ?t 99) ?z] [?z :doc/title \"z\"]]",
    "[:find ?z :where [?m :doc/id 0] [?m :doc/title ?t] [(subs ?t 99) ?z] [?z :doc/title ?u] [(> ?u \"y\")]]",
];

/// Document 0 is visible. `HIDDEN` stands for the entity id of document 1.
const TRANSACTIONS: &[&str] = &[
    r#"[{:doc/id 0 :doc/title "changed"}]"#,
    r#"[{:doc/id 9000 :doc/tenant "a" :doc/link HIDDEN}]"#,
    r#"[{:doc/id 9001 :doc/tenant "b"}]"#,
    r#"[[:db/add [:doc/id 1] :doc/n 0]]"#,
    r#"[[:db/add HIDDEN :doc/n 0]]"#,
    r#"[[:db/add HIDDEN :doc/tenant "a"]]"#,
    r#"[[:db/retract HIDDEN :doc/n 0]]"#,
    r#"[[:db/cas HIDDEN :doc/n 0 1]]"#,
    r#"[[:db/retractEntity HIDDEN]]"#,
    r#"[[:db/retractEntity [:doc/id 2]]]"#,
];

/// The bits of a mark other than its time, which is public and differs between the commits of the twins.
const MARK_WITHOUT_TIME: u64 = (1 << 20) - 1;

/// Loads the same even documents into every twin, and different odd ones. Returns the entity id of document 1.
async fn load(admin: &Client, name: &str, twin: u64) -> String {
    admin.create_database(name, v1::DatabaseOptions::default(), false).await.expect("a new database");
    let commit = async |day: usize, forms: &str| {
        let tx = format!(r#"[{{:db/id "datomic.tx" :db/txInstant #inst "2020-01-0{day}"}} {forms}]"#);
        admin.transact(name, &tx).await.expect("the data is valid")
    };
    commit(1, SCHEMA).await;
    let tenant =
        |id: usize| format!(r#"{{:db/id "d{id}" :doc/id {id} :doc/tenant "{}"}}"#, ["a", "b"][id % 2]);
    let created = commit(2, &(0..DOCS).map(tenant).collect::<String>()).await;
    let mut random =
        [fastrand::Rng::with_seed(annals_seeds::first_seed(36)), fastrand::Rng::with_seed(100 + twin)];
    for day in [3, 4] {
        let doc = |id: usize| {
            let (random, is_hidden) = (&mut random[id % 2], id % 2 == 1);
            // A query that divides by a hidden number would fail in one twin.
            let n = if is_hidden && twin == 0 { 0 } else { random.i64(1..1000) };
            let count = if is_hidden { random.usize(..=20 * twin as usize) } else { 6 };
            let tags: String = (0..count).map(|_| format!("{} ", random.u32(..))).collect();
            let (title, link) = (format!("t{}", random.u64(..) >> random.u32(..60)), random.usize(..DOCS));
            let title = if id == 1 && twin == 0 { "z".to_owned() } else { title };
            format!(
                "{{:doc/id {id} :doc/n {n} :doc/title {title:?} :doc/tag [{tags}] :doc/link [:doc/id {link}]}}"
            )
        };
        commit(day, &(0..DOCS).map(doc).collect::<String>()).await;
    }
    created.tempids.iter().find(|(name, _)| name == "d1").expect("a tempid").1.to_string()
}

/// Everything that a user was told about one twin.
struct Transcript<'a> {
    user: &'a User,
    name: &'a str,
    hidden: String,
    lines: Vec<String>,
}

impl Transcript<'_> {
    fn note<T: Debug>(&mut self, response: Result<Response<T>, Status>) {
        let line = response.map(Response::into_inner).map_err(|status| {
            let error = from_status(&status);
            let details = error.details().iter().filter(|(name, _)| name != REQUEST_ID);
            // A read token starts with the 32 digits that identify the database.
            let details = Vec::from_iter(
                details.map(|(name, it)| (name, &it[if name == READ_TOKEN { 32 } else { 0 }..])),
            );
            format!("{:?}", (error.code(), error.message(), error.span(), error.hint_text(), details))
        });
        self.lines.push(format!("{line:?}"));
    }

    /// Notes every message of a result, except timing and what identifies the database.
    async fn read(&mut self, read: Read) {
        let request = self.user.request(v1::ReadRequest { request: Some(read) });
        let mut messages = match self.user.reads(0).read(request).await {
            Ok(messages) => messages.into_inner(),
            Err(status) => return self.note::<()>(Err(status)),
        };
        while let Some(message) = messages.message().await.transpose() {
            self.note(message.map(|mut response| {
                match response.message.as_mut().expect("a message") {
                    Message::Header(header) => {
                        header.cursor_id.clear();
                        header.mark &= MARK_WITHOUT_TIME;
                    }
                    Message::Chunk(chunk) => chunk.resume_token = chunk.resume_token.len().to_string().into(),
                    Message::Trailer(trailer) => trailer.elapsed_us = 0,
                }
                Response::new(response)
            }));
        }
    }

    async fn results(&mut self, value: &v1::DatabaseValue) {
        let database = Some(value.clone());
        let options =
            Some(v1::StreamOptions { chunk_bytes: 8 << 10, want_stats: true, ..Default::default() });
        for text in QUERIES {
            self.read(Read::Query(v1::QueryRequest {
                options: options.clone(),
                ..query(value.clone(), text)
            }))
            .await;
        }
        use v1::IndexKind::{Aevt, Avet, Eavt, Vaet};
        for (index, components) in
            [(Eavt, &[][..]), (Aevt, &[":doc/n"]), (Avet, &[":doc/title"]), (Vaet, &[])]
        {
            let components = components.iter().map(|text| (*text).to_owned()).collect();
            let (database, options) = (database.clone(), options.clone());
            let request = v1::DatomsRequest {
                database,
                options,
                index: index.into(),
                components,
                ..Default::default()
            };
            self.read(Read::Datoms(request)).await;
        }
        self.read(Read::IndexPull(v1::IndexPullRequest {
            database: database.clone(),
            options: options.clone(),
            index: Avet.into(),
            selector: "[:doc/id :doc/title]".to_owned(),
            start: vec![":doc/title".to_owned()],
            ..Default::default()
        }))
        .await;
        self.read(Read::Log(v1::LogRequest { database, options, ..Default::default() })).await;
    }

    async fn unary_reads(&mut self, value: &v1::DatabaseValue) {
        let (user, database) = (self.user, Some(value.clone()));
        for entity in ["[:doc/id 0]".to_owned(), "[:doc/id 1]".to_owned(), self.hidden.clone()] {
            let (pattern, entities) = ("[* {:doc/_link [*]} {:doc/link 3}]".to_owned(), vec![entity]);
            let pull = v1::PullRequest {
                database: database.clone(),
                pattern,
                entities: entities.clone(),
                ..Default::default()
            };
            self.note(user.reads(0).pull(user.request(pull)).await);
            let entity = v1::EntityRequest { database: database.clone(), entities, ..Default::default() };
            self.note(user.reads(0).entity(user.request(entity)).await);
        }
        self.note(user.reads(0).db_stats(user.request(v1::DbStatsRequest { database, timeout_ms: 0 })).await);
        let explain = v1::ExplainRequest { query: Some(query(value.clone(), QUERIES[0])), analyze: true };
        self.note(user.reads(0).explain(user.request(explain)).await);
    }

    async fn transactions(&mut self) {
        let user = self.user;
        for (text, id) in TRANSACTIONS.iter().zip(1..) {
            let tx_data = text.replace("HIDDEN", &self.hidden);
            let database = Some(self.with(&tx_data));
            let speculate = v1::SpeculateRequest { database, ..Default::default() };
            let mut speculated = user.reads(0).speculate(user.request(speculate)).await;
            if let Ok(response) = &mut speculated {
                response.get_mut().mark &= MARK_WITHOUT_TIME;
            }
            self.note(speculated);
            let (database, tx_id) = (self.name.to_owned(), vec![id; 16].into());
            let request =
                user.request(v1::TransactRequest { database, tx_id, tx_data, ..Default::default() });
            let response = TransactServiceClient::new(user.peers[0].clone()).transact(request).await;
            self.note(response.map(|response| {
                let mut report = response.into_inner().report.expect("a report");
                // The first datom has the time of the transaction.
                let datoms = rows_of(&report.datoms.take().expect("datoms")).split_off(1);
                report.mark &= MARK_WITHOUT_TIME;
                Response::new((v1::TransactionReport { instant_ms: 0, ..report }, datoms))
            }));
        }
    }

    fn with(&self, tx_data: &str) -> v1::DatabaseValue {
        v1::DatabaseValue {
            with: vec![tx_data.to_owned()],
            with_instant_ms: Some(NOW_MS),
            ..latest(self.name)
        }
    }

    /// Notes the catalog, and returns all lines without the name and the incarnation of the database.
    async fn finish(mut self) -> Vec<String> {
        let (user, name) = (self.user, self.name);
        self.read(Read::Query(query(latest(name), QUERIES[1]))).await;
        let mut catalog = DatabaseServiceClient::new(user.peers[0].clone());
        let request = v1::BasisRequest { database: name.to_owned() };
        let basis = catalog.basis(user.request(request)).await.expect("the basis");
        let info = basis.get_ref().database.clone().expect("a database");
        self.note(Ok(basis));
        let listed = catalog.list_databases(user.request(v1::ListDatabasesRequest::default())).await;
        assert!(listed.expect("the databases").get_ref().databases.contains(&info));
        let status =
            AdminServiceClient::new(user.peers[0].clone()).status(user.request(Default::default())).await;
        self.note(status.map(|status| {
            status.map(|mut status| status.peers.remove(0).databases.into_iter().find(|one| one.name == name))
        }));
        let incarnation = format!("{:?}", info.incarnation);
        self.lines.iter().map(|line| line.replace(&incarnation, "").replace(name, "")).collect()
    }
}

async fn transcript(admin: &Client, user: &User, twin: usize) -> Vec<String> {
    let name = NAMES[twin];
    let mut told = Transcript { user, name, hidden: load(admin, name, twin as u64).await, lines: Vec::new() };
    for value in [
        latest(name),
        as_of(latest(name), 3),
        history(latest(name)),
        v1::DatabaseValue { filters: vec!["(not= ?v 0)".to_owned()], ..told.with(TRANSACTIONS[0]) },
    ] {
        told.results(&value).await;
        told.unary_reads(&value).await;
    }
    told.transactions().await;
    told.finish().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hidden_values_do_not_change_any_response() {
    let folder = Folder::serving(&[]);
    let admin = folder.client();
    let user = User::with_policy(&folder, "ann", &["twin-*"], r#"(doc/read? ?e "a")"#).await;
    let (first, second) = tokio::join!(transcript(&admin, &user, 0), transcript(&admin, &user, 1));
    for (at, (first, second)) in first.iter().zip(&second).enumerate() {
        assert!(first == second, "response {at} differs:\n{first:.2000}\n{second:.2000}");
    }
    assert_eq!(first.len(), second.len());
    let count = |text: &str| first.iter().filter(|line| line.contains(text)).count();
    let counts = ["Chunk(", "Trailer(", "PolicyDenied", "FunctionFailed", "Ok((TransactionReport"].map(count);
    assert!(counts.iter().zip([100, 55, 10, 4, 3]).all(|(count, least)| *count >= least), "{counts:?}");
}
