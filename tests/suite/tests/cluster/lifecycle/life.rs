//! The state of one seed: its current database, the model of that database, and its observers.

use std::rc::Rc;

use annals_client::{Client, Code, Error, Report};
use annals_wire::v1;
use fastrand::Rng;

use super::model::{Datoms, Model, Reader};
use super::observer::Observer;
use super::replica::Device;
use super::schema::{Attr, Policy, Schema};
use super::site::{Site, TENANTS, call, wait};

pub struct Life<'a> {
    /// The admin, and on a server the tenants.
    pub observers: Vec<Observer>,
    /// On a server, the replica of one of the observers.
    pub device: Option<Device>,
    pub site: Site<'a>,
    pub random: Rng,
    /// The database in use. The life moves on to each fork, restore and import.
    pub database: String,
    pub model: Model,
    pub policies: [Policy; 2],
    /// The first t at which the functions and the spec are as the model says.
    pub first_t: u64,
    /// The backup of this database, unless it may hold data that has been excised since.
    pub backup: Option<String>,
    /// Data has been excised, from this database or from one that it was made from.
    pub has_excised: bool,
    seed: u64,
    counter: u64,
    steps: &'a mut Vec<String>,
}

impl<'a> Life<'a> {
    /// Creates a database with the initial schema. `steps` receives a description of everything that follows.
    pub fn begin(seed: u64, server: Option<&'a mut super::Server>, steps: &'a mut Vec<String>) -> Life<'a> {
        let mut random = Rng::with_seed(seed);
        let model = Model { keeps_history: random.u8(..6) > 0, log: Datoms::new(), schemas: Vec::new() };
        let place = if server.is_some() { "on a server" } else { "in a standalone store" };
        steps.push(format!("begin {place}, keep-history {}", model.keeps_history));
        let mut life = Life {
            observers: Vec::new(),
            device: None,
            site: Site::open(server),
            policies: [Policy::AllButHidden, Policy::ALL[random.usize(..3)]],
            random,
            database: String::new(),
            model,
            first_t: 2,
            backup: None,
            has_excised: false,
            seed,
            counter: 0,
            steps,
        };
        life.database = life.create_database();
        let mut schema = Schema::initial();
        life.alter(
            &(0..schema.attributes.len()).map(|a| schema.declaration(a)).collect::<String>(),
            schema.clone(),
        );
        life.alter(&schema.define(), schema);
        (0..life.tenants().len()).for_each(|at| life.grant(at));
        life.observe();
        life.compare();
        life
    }

    pub fn end(mut self) {
        self.device = None;
        self.observers.clear();
        call("a deletion", self.site.admin.delete_database(&self.database));
    }

    pub fn note(&mut self, step: impl Into<String>) {
        self.steps.push(step.into());
    }

    /// Compares what every observer sees with the model.
    pub fn compare(&mut self) {
        for observer in &mut self.observers {
            observer.compare(&self.model, &mut self.random);
        }
        self.device.iter().for_each(|device| device.compare(&self.model, &mut self.random));
    }

    /// A number that this life has not used yet.
    pub fn fresh(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    pub fn one_in(&mut self, odds: u8) -> bool {
        self.random.u8(..odds) == 0
    }

    /// The current name of `a`, or a former one that still resolves.
    pub fn any_name(&mut self, a: Attr) -> String {
        let schema = self.model.schema();
        let names: Vec<_> = schema.names.iter().filter(|(_, owner)| **owner == a).collect();
        self.random.choice(names).expect("every attribute has a name").0.clone()
    }

    /// The tenants that observe this life.
    pub fn tenants(&self) -> &'static [&'static str] {
        if self.site.server.is_some() { &TENANTS } else { &[] }
    }

    /// Gives a tenant its policy in `policies`.
    pub fn grant(&mut self, at: usize) {
        self.note(format!("grant {} {}", TENANTS[at], self.policies[at].predicate()));
        self.site.grant(TENANTS[at], self.policies[at]);
    }

    pub fn transact(&mut self, client: &Client, forms: &str) -> Result<Report, Error> {
        self.note(format!("t {}: [{forms}]", self.model.t() + 1));
        let outcome = wait("a transaction", client.transact(&self.database, &format!("[{forms}]")));
        if let Err(error) = &outcome {
            self.note(format!("  rejected: {}", error.message()));
        }
        outcome
    }

    /// Commits a transaction that changes no row.
    pub fn alter(&mut self, forms: &str, schema: Schema) {
        self.transact(&self.site.admin.clone(), forms).expect("the model accepts the transaction");
        self.model.commit(&self.model.facts(), Rc::new(schema));
    }

    /// Sends a transaction that must be rejected, and returns the code.
    pub fn reject(&mut self, client: &Client, forms: &str) -> Code {
        self.transact(client, forms).map(drop).expect_err("the model rejects the transaction").code()
    }

    pub fn unused_database_name(&mut self) -> String {
        let number = self.fresh();
        format!("seed-{}-{number}", self.seed)
    }

    pub fn create_database(&mut self) -> String {
        let name = self.unused_database_name();
        let options =
            v1::DatabaseOptions { keep_history: Some(self.model.keeps_history), ..Default::default() };
        call("a new database", self.site.admin.create_database(&name, options, false));
        name
    }

    /// Continues in `database`, which `model` already describes, and deletes the one in use.
    pub fn move_to(&mut self, database: String) {
        self.observers.clear();
        self.device = None;
        let old = std::mem::replace(&mut self.database, database);
        call("a deletion", self.site.admin.delete_database(&old));
        self.backup = None;
        self.observe();
    }

    /// Reconnects all observers. Those that exist resume their feeds.
    pub fn observe(&mut self) {
        let mut feeds = std::mem::take(&mut self.observers).into_iter().map(Observer::into_feed);
        let admin = Observer::new(Reader::Admin, self.site.admin.clone(), None, &self.database, feeds.next());
        self.observers.push(admin);
        let Some(server) = &self.site.server else { return };
        for (at, policy) in self.policies.into_iter().enumerate() {
            let (reader, tenant) = (Reader::Tenant(TENANTS[at], policy), server.tenant(at, policy));
            let client = tenant.client.clone();
            self.observers.push(Observer::new(reader, client, Some(tenant), &self.database, feeds.next()));
        }
        self.open_device(None);
    }

    /// Reopens the replica, with the client `offline` if there is one.
    pub fn open_device(&mut self, offline: Option<&Client>) {
        self.device = None;
        let (observer, directory) = (&self.observers[self.seed as usize % 3], self.site.path(&self.database));
        self.device = Some(Device::open(observer, offline, &self.database, directory));
    }

    /// Tells the consumers of the feeds to reload, as they must after an excision or a change of policy.
    pub fn invalidate_feeds(&mut self) {
        self.observers.iter_mut().for_each(|observer| observer.feed.invalidate());
    }
}
