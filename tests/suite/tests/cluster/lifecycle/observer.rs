//! One reader of a database. It compares queries, views of the past, the log and a subscription with the model.

use std::collections::BTreeSet;
use std::fmt::Debug;

use annals_client::{Client, Db, Edn, Row, Subscription};
use annals_suite::harness::PATIENCE;
use annals_wire::v1;
use fastrand::Rng;

use super::feed::{Consumer, Source};
use super::model::{Datom, Datoms, Fact, Facts, Model, Reader, fold};
use super::schema::{KEY, Kind, Schema, TENANT};
use super::site::{TENANTS, Tenant, call, wait};
use crate::load::rows;

/// All facts of the application, whatever its attributes are called.
pub const EVERYTHING: &str =
    r#"[:find ?e ?name ?v :where [?a :db/ident ?name] [(namespace ?name) ?in] [(= ?in "app")] [?e ?a ?v]]"#;
/// The bits of a transaction's entity id that are its t.
const T_MASK: u64 = (1 << 42) - 1;

/// The comparisons that take turns, because they are slow.
const FURTHER_READS: [fn(&Observer, &Db, &Expected<'_>, &mut Rng); 4] =
    [Observer::compare_names, Observer::compare_past, Observer::compare_replay, Observer::compare_search];

/// What the model says that one reader can read.
struct Expected<'a> {
    model: &'a Model,
    readable: &'a dyn Fn(&Fact) -> bool,
    facts: Facts,
    log: Datoms,
}

pub struct Observer {
    pub reader: Reader,
    pub client: Client,
    pub feed: Consumer,
    source: Source,
    subscription: Subscription,
    /// The last result of the subscription.
    delivered: Option<Vec<Row>>,
}

impl Observer {
    pub fn new(
        reader: Reader,
        client: Client,
        tenant: Option<Tenant>,
        database: &str,
        feed: Option<Consumer>,
    ) -> Observer {
        let subscription = client.subscribe(database, EVERYTHING, &[]);
        let source = Source { client: client.clone(), tenant, database: database.to_owned() };
        Observer { reader, client, feed: feed.unwrap_or_default(), source, subscription, delivered: None }
    }

    pub fn into_feed(mut self) -> Consumer {
        self.feed.disconnect(0);
        self.feed
    }

    /// Compares a query, the log, the feed and the subscription, and one of the [`FURTHER_READS`]. A new observer compares
    /// all of those.
    pub fn compare(&mut self, model: &Model, random: &mut Rng) {
        let db = call("the database", self.client.db(&self.source.database));
        assert_eq!(db.basis_t(), model.t(), "the t for {:?}", self.reader);
        let (schema, readable) = (model.schema(), model.readable(self.reader));
        let log_now: Datoms = model.log.iter().filter(|datom| readable(&datom.fact)).cloned().collect();
        let expected = Expected { model, readable: &readable, facts: fold(&log_now), log: log_now };

        self.assert_same("the query", &facts(&db, &schema), &expected.facts);
        let chosen = random.usize(..FURTHER_READS.len());
        for (at, compare) in FURTHER_READS.iter().enumerate() {
            if at == chosen || self.delivered.is_none() {
                compare(self, &db, &expected, random);
            }
        }
        self.assert_same("the log", &log(&self.client, &db, &schema), &expected.log);
        if let Some(held) = self.feed.catch_up(&self.source, model, self.reader, &expected.facts) {
            assert_same(&format!("the consumer of the feed of {:?}", self.reader), held, &expected.facts);
        }
        self.compare_subscription(&schema, &expected.facts);
    }

    /// Reads one attribute by a current or former name, and calls a function that has the name of another.
    fn compare_names(&self, db: &Db, expected: &Expected<'_>, random: &mut Rng) {
        let schema = expected.model.schema();
        let (name, &a) = random.choice(&schema.names).expect("there are attributes");
        let found = query(db, &format!("[:find ?e ?v :where [?e {name} ?v]]"));
        let found = found.iter().map(|row| Fact { e: id(&row[0]), a, v: row[1].to_string() }).collect();
        self.assert_same(name, &found, &expected.facts.iter().filter(|fact| fact.a == a).cloned().collect());

        if matches!(self.reader, Reader::Admin) {
            let (key, tenant) = (schema.name(KEY), format!("{:?}", TENANTS[0]));
            let found = query(db, &format!("[:find ?e :where [?e {key}] [(rules/owns? ?e {tenant})]]"));
            let owned = expected.facts.iter().filter(|fact| fact.a == TENANT && fact.v == tenant);
            let (found, owned) = (found.iter().map(|row| id(&row[0])), owned.map(|fact| fact.e));
            self.assert_same("a function", &found.collect(), &owned.collect());
        }
    }

    fn compare_past(&self, db: &Db, Expected { model, readable, .. }: &Expected<'_>, random: &mut Rng) {
        if !model.keeps_history {
            return;
        }
        let history: Datoms = model.history().into_iter().filter(|datom| readable(&datom.fact)).collect();
        let (schema, t) = (model.schema(), random.u64(1..=model.t()));
        self.assert_same("the history", &self.datoms(&db.history(), &schema), &history);
        let then = fold(history.iter().filter(|datom| datom.t <= t));
        self.assert_same(&format!("as-of {t}"), &fold(&self.datoms(&db.as_of(t), &schema)), &then);
    }

    /// Searches an attribute for the words with an initial, in the present and in the history.
    fn compare_search(
        &self,
        db: &Db,
        Expected { model, readable, facts, .. }: &Expected<'_>,
        random: &mut Rng,
    ) {
        let schema = model.schema();
        let initials = |fact: &Fact| -> Vec<char> {
            fact.v
                .to_lowercase()
                .split(|c: char| !c.is_alphanumeric())
                .filter_map(|word| word.chars().next())
                .collect()
        };
        let texts =
            model.log.iter().filter(|datom| matches!(schema.kind(datom.fact.a), Kind::Text | Kind::Tags));
        let Some(Datom { fact: chosen, .. }) = random.choice(Vec::from_iter(texts)) else { return };
        let Some(initial) = random.choice(initials(chosen)) else { return };
        let text = format!(
            r#"[:find ?e ?v :where [(fulltext $ {} "{initial}*") [[?e ?v]]]]"#,
            schema.name(chosen.a)
        );
        let found = |db: &Db| {
            query(db, &text)
                .iter()
                .map(|row| Fact { e: id(&row[0]), a: chosen.a, v: row[1].to_string() })
                .collect()
        };
        let matches = |fact: &Fact| fact.a == chosen.a && readable(fact) && initials(fact).contains(&initial);
        self.assert_same(
            &text,
            &found(db),
            &facts.iter().filter(|it| matches(it)).cloned().collect::<Facts>(),
        );
        if model.keeps_history {
            let past = model.history().into_iter().map(|datom| datom.fact);
            self.assert_same(
                &format!("{text} in the history"),
                &found(&db.history()),
                &past.filter(matches).collect(),
            );
        }
    }

    /// A feed from t 0 has what the reader can read now, and nothing else.
    fn compare_replay(&self, _: &Db, expected: &Expected<'_>, _: &mut Rng) {
        self.assert_same("a replay of the feed", &self.source.replay(expected.model), &expected.log);
    }

    /// Waits until the subscription has the visible facts. A change that the policy hides causes no update.
    fn compare_subscription(&mut self, schema: &Schema, visible: &Facts) {
        let text = |fact: &Fact| (fact.e, schema.name(fact.a).to_owned(), fact.v.clone());
        let expected: BTreeSet<_> = visible.iter().map(text).collect();
        let mut snapshot = self.subscription.try_next().expect("the subscription is still open");
        loop {
            if let Some(snapshot) = snapshot {
                assert!(
                    snapshot.error.is_none(),
                    "the subscription of {:?}: {:?}",
                    self.reader,
                    snapshot.error
                );
                self.delivered = Some(snapshot.result.iter().cloned().collect());
            }
            let rows = self.delivered.iter().flatten();
            let found: BTreeSet<_> =
                rows.map(|row| (id(&row[0]), row[1].to_string(), row[2].to_string())).collect();
            if self.delivered.is_some() && found == expected {
                return;
            }
            let Ok(next) = wait("an update", tokio::time::timeout(PATIENCE / 2, self.subscription.next()))
            else {
                self.assert_same("the subscription", &found, &expected);
                panic!("the subscription of {:?} has no first result", self.reader);
            };
            snapshot = Some(next.expect("the subscription is still open"));
        }
    }

    fn datoms(&self, view: &Db, schema: &Schema) -> Datoms {
        let (view, index, mode) = (view.since(0), v1::IndexKind::Eavt, v1::DatomsMode::Datoms);
        let results = call("an index scan", self.client.datoms(view.name(), index, mode, &[], view.read()));
        wait("its rows", rows(results)).iter().filter_map(|row| datom(row, schema)).collect()
    }

    #[track_caller]
    fn assert_same<T: Ord + Debug>(&self, what: &str, found: &BTreeSet<T>, expected: &BTreeSet<T>) {
        assert_same(&format!("{what} of {:?}", self.reader), found, expected);
    }
}

#[track_caller]
pub fn assert_same<T: Ord + Debug>(what: &str, found: &BTreeSet<T>, expected: &BTreeSet<T>) {
    let missing: Vec<_> = expected.difference(found).collect();
    let extra: Vec<_> = found.difference(expected).collect();
    assert!(found == expected, "{what} differs from the model\n  missing: {missing:?}\n  extra: {extra:?}");
}

/// The current facts, from a query.
pub fn facts(db: &Db, schema: &Schema) -> Facts {
    query(db, EVERYTHING).iter().filter_map(|row| fact(row, schema)).collect()
}

pub fn log(client: &Client, db: &Db, schema: &Schema) -> Datoms {
    let results = call("the log", client.log(db.name(), None, None, db.read()));
    net(wait("its rows", rows(results)).iter().filter_map(|row| datom(&row[1..], schema)).collect())
}

/// A transaction that asserts an excised fact again may also retract it, which has no effect.
pub fn net(datoms: Datoms) -> Datoms {
    let is_void = |datom: &Datom| !datom.added && datoms.contains(&Datom { added: true, ..datom.clone() });
    datoms.iter().filter(|datom| !is_void(datom)).cloned().collect()
}

pub fn query(db: &Db, text: &str) -> Vec<Row> {
    wait("its rows", rows(call(text, db.rows(text, &[]))))
}

/// Converts `[e a v tx added]`, if it has an attribute of the application.
pub fn datom(row: &[Edn], schema: &Schema) -> Option<Datom> {
    Some(Datom {
        fact: fact(row, schema)?,
        t: id(&row[3]) & T_MASK,
        added: row[4].as_bool().expect("a flag"),
    })
}

fn fact(row: &[Edn], schema: &Schema) -> Option<Fact> {
    Some(Fact { a: schema.called(&row[1].to_string())?, e: id(&row[0]), v: row[2].to_string() })
}

fn id(form: &Edn) -> u64 {
    form.as_long().expect("an entity id").cast_unsigned()
}
