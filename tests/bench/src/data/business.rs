//! A shop: locations, customers, products, orders, order lines and page views, with amounts as decimals and as doubles.

use std::fmt::Write as _;

use annals_edn::Edn;

use super::application::Cell;
use crate::random::Random;

/// Part of the directory name of the stored data set. Increment it when the generated rows change.
pub const VERSION: u32 = 1;
/// The tables of the shop in SQL.
pub const SQL_SCHEMA: &str = include_str!("../../queries/business.sql");
/// Entities of a transaction, about.
const BATCH: usize = 5_000;
/// The seed.
const SEED: u64 = 20_261_220;
/// Datoms of an order with its lines and events, its share of customers and products included.
const DATOMS_PER_ORDER: u64 = 40;
/// The length of the period.
const SECONDS: u64 = 730 * 86_400;
const PLACES: u64 = 200;

const COUNTRIES: [&str; 12] = ["de", "fr", "it", "es", "pl", "nl", "pt", "se", "at", "dk", "ie", "fi"];
const CATEGORIES: [&str; 16] = [
    "books", "music", "garden", "toys", "tools", "shoes", "lamps", "tea", "paper", "bags", "pans", "chairs",
    "clocks", "bikes", "games", "seeds",
];
const STATES: [&str; 4] = ["paid", "sent", "returned", "open"];
const KINDS: [&str; 4] = ["view", "search", "basket", "review"];
const WORDS: [&str; 8] = ["small", "red", "blue", "old", "fine", "round", "light", "quick"];

/// Attributes of the shop.
pub const SCHEMA: &str = "[
 {:db/ident :place/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :place/country :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one}
 {:db/ident :customer/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :customer/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :customer/place :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :product/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :product/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :product/category :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one}
 {:db/ident :order/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :order/customer :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :order/date :db/valueType :db.type/instant :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :order/state :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one}
 {:db/ident :line/order :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :line/product :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :line/quantity :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :line/price :db/valueType :db.type/double :db/cardinality :db.cardinality/one}
 {:db/ident :line/discount :db/valueType :db.type/double :db/cardinality :db.cardinality/one}
 {:db/ident :line/amount :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}
 {:db/ident :line/cost :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}
 {:db/ident :event/customer :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :event/time :db/valueType :db.type/instant :db/cardinality :db.cardinality/one}
 {:db/ident :event/kind :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one}
 {:db/ident :event/path :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";

/// One entity and its table.
pub struct Row {
    /// the namespace of its attributes
    pub table: &'static str,
    /// columns and their values; references are numbers of the table that they name
    pub cells: Vec<(&'static str, Cell)>,
}

/// The shop's entity maps in transactions: what is named was committed before, but for the order of a line.
pub fn transactions(datoms: u64) -> impl Iterator<Item = String> {
    let mut rows = rows(datoms).peekable();
    std::iter::from_fn(move || {
        let (table, mut text) = (rows.peek()?.table, String::from("["));
        let mut entities = 0;
        while let Some(row) =
            rows.next_if(|row| row.table == "line" || (row.table == table && entities < BATCH))
        {
            entities += 1;
            text.push_str(&row.map());
        }
        Some(text + "]")
    })
}

/// The rows of a shop of about `datoms`, each after those that it names.
pub fn rows(datoms: u64) -> impl Iterator<Item = Row> {
    let mut random = Random(SEED);
    let orders = (datoms / DATOMS_PER_ORDER).max(100);
    let (customers, products) = (orders / 10 + 1, orders / 50 + 10);
    let places = (0..PLACES).map(|number| (Kind::Place, number));
    let people = (0..customers).map(|number| (Kind::Customer, number));
    let things = (0..products).map(|number| (Kind::Product, number));
    let sold = (0..orders).map(|number| (Kind::Order, number));
    let events = (0..2 * orders).map(|number| (Kind::Event, number));
    places.chain(people).chain(things).chain(sold).chain(events).flat_map(move |(kind, number)| match kind {
        Kind::Place => vec![place(&mut random, number)],
        Kind::Customer => vec![customer(&mut random, number)],
        Kind::Product => vec![product(&mut random, number)],
        Kind::Order => order(&mut random, number, customers, products),
        Kind::Event => vec![event(&mut random, number * SECONDS / (2 * orders), customers, products)],
    })
}

enum Kind {
    Place,
    Customer,
    Product,
    Order,
    Event,
}

fn place(random: &mut Random, number: u64) -> Row {
    let country = COUNTRIES[random.skewed(12) as usize];
    Row { table: "place", cells: vec![("number", Cell::count(number)), ("country", Cell::keyword(country))] }
}

fn customer(random: &mut Random, number: u64) -> Row {
    let cells = vec![
        ("number", Cell::count(number)),
        ("name", Cell::Text(format!("{} {number}", random.pick(&WORDS)))),
        ("place", Cell::Ref("place", random.skewed(PLACES))),
    ];
    Row { table: "customer", cells }
}

fn product(random: &mut Random, number: u64) -> Row {
    let category = random.pick(&CATEGORIES);
    let cells = vec![
        ("number", Cell::count(number)),
        ("name", Cell::Text(format!("{} {category} {number}", random.pick(&WORDS)))),
        ("category", Cell::keyword(category)),
    ];
    Row { table: "product", cells }
}

/// Events come in the order of time.
fn event(random: &mut Random, time: u64, customers: u64, products: u64) -> Row {
    let path = format!("/{}/{}-{}", random.pick(&CATEGORIES), random.pick(&WORDS), random.below(products));
    let cells = vec![
        ("customer", Cell::Ref("customer", random.skewed(customers))),
        ("time", Cell::at(time)),
        ("kind", Cell::keyword(KINDS[random.skewed(4) as usize])),
        ("path", Cell::Text(path)),
    ];
    Row { table: "event", cells }
}

/// Orders do not, as after an import from another system: their index by date has the entities in no order.
fn order(random: &mut Random, number: u64, customers: u64, products: u64) -> Vec<Row> {
    let cells = vec![
        ("number", Cell::count(number)),
        ("customer", Cell::Ref("customer", random.skewed(customers))),
        ("date", Cell::at(random.below(SECONDS))),
        ("state", Cell::keyword(STATES[random.skewed(4) as usize])),
    ];
    let mut rows = vec![Row { table: "order", cells }];
    for _ in 0..1 + random.below(7) {
        let (quantity, price) = (1 + random.below(9), 100 + random.below(20_000));
        rows.push(Row {
            table: "line",
            cells: vec![
                ("order", Cell::Ref("order", number)),
                ("product", Cell::Ref("product", random.skewed(products))),
                ("quantity", Cell::count(quantity)),
                ("price", Cell::Double(price)),
                ("discount", Cell::Double(5 * random.below(4))),
                ("amount", Cell::Decimal(quantity * price)),
                ("cost", Cell::Decimal(price * (50 + random.below(40)) / 100)),
            ],
        });
    }
    rows
}

impl Row {
    /// As an entity map.
    pub fn map(&self) -> String {
        let mut text = match self.cells.first() {
            Some((_, Cell::Long(number))) if self.table == "order" => format!("{{:db/id \"order {number}\" "),
            _ => String::from("{"),
        };
        for (column, cell) in &self.cells {
            let value = match cell {
                Cell::Ref("order", number) => Edn::string(format!("order {number}")),
                cell => cell.edn().expect("generated values are valid"),
            };
            let _ = write!(text, ":{}/{column} {value} ", self.table);
        }
        text + "}"
    }

    /// As a line of a table.
    pub fn csv(&self) -> String {
        self.cells.iter().map(|(_, cell)| cell.csv()).collect::<Vec<_>>().join(",")
    }
}
