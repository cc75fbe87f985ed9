//! A device with a replica of everything that one reader can read.

use std::collections::BTreeSet;
use std::path::PathBuf;

use annals_client::Client;
use annals_edn::Node;
use annals_replica_native::{Options, Replica, Scope};
use annals_suite::harness::eventually;
use fastrand::Rng;

use super::model::{Model, Reader};
use super::observer::{EVERYTHING, Observer};
use super::site::RUNTIME;

/// The entities with an attribute of the application.
const ROWS: &str =
    r#"[:find ?e :where [?a :db/ident ?name] [(namespace ?name) ?in] [(= ?in "app")] [?e ?a]]"#;

pub struct Device {
    pub replica: Replica,
    pub reader: Reader,
    _scope: Scope,
}

impl Device {
    /// Opens the replica in `directory`, with the credential of `observer` unless `offline` is given.
    pub fn open(observer: &Observer, offline: Option<&Client>, database: &str, directory: PathBuf) -> Device {
        let client = offline.unwrap_or(&observer.client);
        let replica = Replica::open(client, database, directory, &Options::default()).expect("a replica");
        let _scope = replica.scope(ROWS, &[], None).expect("it is open");
        Device { replica, reader: observer.reader, _scope }
    }

    /// Waits until it has the facts of the model, and one attribute also by a current or former name.
    pub fn compare(&self, model: &Model, random: &mut Rng) {
        let (schema, readable) = (model.schema(), model.readable(self.reader));
        let (name, &a) = random.choice(&schema.names).expect("there are attributes");
        let facts = || model.facts().into_iter().filter(&readable);
        let all = facts().map(|fact| format!("[{} {} {}]", fact.e, schema.name(fact.a), fact.v)).collect();
        let named =
            facts().filter(|fact| fact.a == a).map(|fact| format!("[{} {}]", fact.e, fact.v)).collect();
        let queries: [(String, BTreeSet<String>); 2] =
            [(EVERYTHING.to_owned(), all), (format!("[:find ?e ?v :where [?e {name} ?v]]"), named)];
        for (query, expected) in queries {
            let is_equal = async || {
                let snapshot = self.replica.query(&query, &[]).map_err(|error| error.to_string())?;
                let (Node::Set(rows) | Node::Vector(rows)) = snapshot.answer().node else {
                    panic!("no relation")
                };
                let found: BTreeSet<String> = rows.iter().map(ToString::to_string).collect();
                let status = self.replica.status().borrow().clone();
                match found == expected && snapshot.complete && status.pending == 0 {
                    true => Ok(()),
                    false => {
                        Err(format!("{:?} {status:?}", Vec::from_iter(found.symmetric_difference(&expected))))
                    }
                }
            };
            RUNTIME.block_on(eventually(
                &format!("the replica of {:?} equals the model", self.reader),
                is_equal,
            ));
        }
        let error = self.replica.status().borrow().last_error.clone();
        assert!(error.is_none(), "the replica of {:?}: {error:?}", self.reader);
    }
}
