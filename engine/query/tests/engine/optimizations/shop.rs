//! A generated shop of any size, and the queries of `queries.edn` on it. The benchmark uses them too.

use std::sync::Arc;

use annals_db::reads::Recorder;
use annals_db::{Actor, Context, Db, Incarnation, Options, transact};
use annals_edn::{Edn, Forms, read_all, read_one};
use annals_query::policy::Policies;
use annals_query::{Argument, Datalog};

use crate::random::Random;
use crate::segments::write_index;

/// The name, the type and further properties of each attribute.
const ATTRIBUTES: [(&str, &str, &str); 19] = [
    ("customer/id", "long", ":db/unique :db.unique/identity"),
    ("customer/country", "string", ":db/index true"),
    ("customer/follows", "ref", ":db/cardinality :db.cardinality/many"),
    ("customer/referrer", "ref", ""),
    ("product/id", "long", ":db/unique :db.unique/identity"),
    ("product/brand", "string", ":db/index true"),
    ("product/price", "long", ":db/index true"),
    ("product/stock", "long", ""),
    ("audit/user", "long", ":db/index true"),
    ("order/id", "long", ":db/unique :db.unique/identity"),
    ("order/customer", "ref", ""),
    ("order/product", "ref", ""),
    ("order/state", "long", ":db/index true"),
    ("order/at", "instant", ":db/index true"),
    ("order/total", "long", ":db/index true"),
    ("order/quantity", "long", ""),
    ("order/city", "string", ""),
    ("order/tenant", "long", ":db/index true"),
    ("order/note", "string", ":db/fulltext true"),
];
const DERIVED: &str = "[
 {:db/ident :order/state+at :db/valueType :db.type/tuple :db/cardinality :db.cardinality/one :db/index true
  :db/tupleAttrs [:order/state :order/at]}
 {:db/ident :order/of? :db/fn {:params [?e ?tenant] :where [[?e :order/tenant ?tenant]]}}]";
const BATCH: usize = 5_000;

pub struct Shop(pub Db);

/// A query that an optimization exists for.
pub struct Example {
    pub optimization: String,
    pub query: Edn,
    pub args: Vec<Argument>,
    /// set if its reads are recorded, as those of a subscription are
    #[allow(dead_code, reason = "the benchmark reads it")]
    pub recorder: Option<Arc<Recorder>>,
}

fn commit(db: &Db, text: &str) -> Db {
    let (now, functions) = (db.basis().0 as i64 + 1, &Datalog::default());
    let context = Context { now, functions, ..Context::default() };
    let body = transact(db, &read_one(text).expect("it is EDN"), &context).expect("it is accepted");
    db.apply(&body).expect("it is the next transaction")
}

impl Shop {
    /// One customer per 20 orders, and one product per 10. Customers follow their neighbors and a few hubs, and each was
    /// referred by the previous one.
    #[allow(dead_code, reason = "the benchmark needs a history")]
    pub fn new(orders: usize) -> Shop {
        Shop::with_history(orders, 0)
    }

    /// Adds transactions that change the stock of the first product and of eight others, except that the first, by user
    /// 0, sets all stocks. Transaction t is at t milliseconds.
    pub fn with_history(orders: usize, transactions: usize) -> Shop {
        let (customers, products, random) = (orders / 20, orders / 10, &mut Random(1));
        let definition = |(name, ty, more): (&str, &str, &str)| {
            let cardinality = if more.contains("many") { "" } else { ":db/cardinality :db.cardinality/one" };
            format!("{{:db/ident :{name} :db/valueType :db.type/{ty} {cardinality} {more}}}")
        };
        let schema = format!("[{}]", ATTRIBUTES.map(definition).concat());
        let mut db = commit(&commit(&Db::empty(Incarnation(9), Options::default()), &schema), DERIVED);
        let mut entity = |id: usize| match id {
            _ if id <= customers => {
                let mut followed =
                    |n| 1 + if n < 4 { random.below(50) } else { (id + random.below(40)) % customers };
                let follows = String::from_iter((0..16).map(|n| format!(" {}", followed(n))));
                let (country, referrer) = (random.below(20), id.max(2) - 1);
                format!(
                    "{{:db/id {id} :customer/id {id} :customer/country \"country {country}\" :customer/follows [{follows}] :customer/referrer {referrer}}}"
                )
            }
            _ if id <= customers + products => {
                let (number, brand, price) = (id - customers, random.below(100), random.below(1000));
                format!(
                    "{{:db/id {id} :product/id {number} :product/brand \"brand {brand}\" :product/price {price}}}"
                )
            }
            _ => order(id, id - customers - products, (customers, products), random),
        };
        let ids = Vec::from_iter(1..=customers + products + orders);
        for batch in ids.chunks(BATCH) {
            db = commit(&db, &format!("[{}]", String::from_iter(batch.iter().map(|id| entity(*id)))));
        }
        for number in 0..transactions {
            let (count, start) = (if number == 0 { products - 1 } else { 8 }, random.below(products));
            let changed = (0..count).map(|at| 1 + (start + at) % (products - 1)).chain([0]);
            let stocks = String::from_iter(
                changed.map(|at| format!("{{:db/id {} :product/stock {number}}}", customers + 1 + at)),
            );
            db = commit(
                &db,
                &format!("[{{:db/id \"annals.tx\" :audit/user {}}} {stocks}]", number.min(1 + number % 50)),
            );
        }
        Shop(db.adopt(write_index(&db, Arc::default())).expect("it is its own index"))
    }

    /// The queries, in which each `#random N` is replaced with a number from 1 to N.
    pub fn examples(&self, random: &mut Random) -> Vec<Example> {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/engine/optimizations/queries.edn");
        let template = std::fs::read_to_string(path).expect("the queries are readable");
        let mut parts = template.split("#random ");
        let mut text = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (bound, rest) = part.split_at(part.find(|c: char| !c.is_ascii_digit()).unwrap_or(part.len()));
            text += &format!("{}{rest}", 1 + random.below(bound.parse().expect("a bound")));
        }
        Forms::new(&text).map(|form| self.example(&form.expect("it is EDN"))).collect()
    }

    fn example(&self, form: &Edn) -> Example {
        let recorder = form.get("recorded").map(|_| Arc::new(Recorder::new(1 << 20)));
        let mut db = recorder.clone().map_or_else(|| self.0.clone(), |recorder| self.0.recorded(recorder));
        if let Some(tenant) = form.get("tenant") {
            let actor = Actor::new("key:shop".into(), [("tenant".into(), tenant.clone())].into());
            let policy = read_all("(order/of? ?e ?claim/tenant)").expect("it is EDN");
            db = Policies::default().restrict(&db, &db, &policy, &actor).expect("it is valid");
        }
        if form.get("history").is_some() {
            db = db.history();
        }
        Example {
            optimization: form.get("for").and_then(Edn::as_str).expect("a name").to_owned(),
            query: form.get("query").expect("a query").clone(),
            args: [Argument::Db(db)]
                .into_iter()
                .chain(form.get("input").cloned().map(Argument::Form))
                .collect(),
            recorder,
        }
    }
}

/// Tenant 1 has half of the orders. One order in 200 has each state but the first.
fn order(id: usize, number: usize, (customers, products): (usize, usize), random: &mut Random) -> String {
    let (customer, product) = (1 + random.below(customers), 1 + customers + random.below(products));
    let state = if random.chance(90) { 0 } else { 1 + random.below(20) };
    let tenant = if random.chance(50) { 1 } else { 2 + random.below(500) };
    let at =
        Edn::from(annals_edn::Node::Instant(1_600_000_000_000 + 60_000 * (number + random.below(50)) as i64));
    let (total, quantity, city, word) =
        (random.below(100_000), random.below(10), random.below(30), random.below(500));
    format!(
        "{{:db/id {id} :order/id {number} :order/customer {customer} :order/product {product} :order/state {state} \
         :order/at {at} :order/total {total} :order/quantity {quantity} :order/city \"the city of {city}\" \
         :order/tenant {tenant} :order/note \"deliver w{word} before noon to door {number}\"}}"
    )
}
