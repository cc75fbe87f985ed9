//! A social network with payments: accounts, follows, posts, likes and payments.
//!
//! Most follows stay within a community, which creates triangles and mutual follows. Some go to a few hubs.

use std::ops::Range;

use super::application::{Cell, Change, DataSet, PERIOD_SECONDS, Row, hot_row, words};
use crate::random::Random;

/// The rows in one transaction of the load.
const BATCH: u64 = 1000;
/// The datoms of an account, with its follows, posts and payments.
const DATOMS_PER_ACCOUNT: u64 = 100;
/// The posts of an average account, and its payments.
const ROWS_PER_ACCOUNT: u64 = 5;
const COMMUNITY: u64 = 100;
const COUNTRIES: [&str; 12] = ["us", "in", "br", "de", "jp", "fr", "mx", "ng", "se", "nz", "is", "mt"];

const SCHEMA: &str = "[
 {:db/ident :account/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :account/handle :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/value}
 {:db/ident :account/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :account/country :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one}
 {:db/ident :account/joined :db/valueType :db.type/instant :db/cardinality :db.cardinality/one}
 {:db/ident :account/seen :db/valueType :db.type/instant :db/cardinality :db.cardinality/one}
 {:db/ident :account/balance :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one}
 {:db/ident :account/follows :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :post/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :post/author :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :post/created :db/valueType :db.type/instant :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :post/body :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :post/views :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :post/likes :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :payment/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :payment/sender :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :payment/recipient :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :payment/amount :db/valueType :db.type/bigdec :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :payment/created :db/valueType :db.type/instant :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :payment/status :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one}]";

/// The network at one size. Its table `follower` holds the `follows` of each account, which are loaded after all
/// accounts.
pub struct Social {
    accounts: u64,
}

impl Social {
    /// A network of about `datoms` datoms.
    pub fn new(datoms: u64) -> Social {
        Social { accounts: (datoms / DATOMS_PER_ACCOUNT / BATCH).max(1) * BATCH }
    }

    fn account(&self, random: &mut Random, number: u64) -> Row {
        let cells = vec![
            ("handle", Cell::Text(format!("handle{number}"))),
            ("name", words(random, 2)),
            ("country", Cell::keyword(COUNTRIES[random.zipf(12) as usize])),
            ("joined", Cell::at(number * PERIOD_SECONDS / self.accounts)),
            ("seen", Cell::at(PERIOD_SECONDS - random.zipf(PERIOD_SECONDS))),
            ("balance", amount(random)),
        ];
        Row::new("account", number, cells)
    }

    fn follower(&self, random: &mut Random, number: u64) -> Row {
        let follows = (0..random.pareto(7, 1000)).map(|_| self.contact(random, number)).collect();
        Row::new("account", number, Vec::new()).linked("follows", "account", follows)
    }

    fn post(&self, random: &mut Random, number: u64) -> Row {
        let author = random.clustered(self.accounts, COMMUNITY);
        let cells = vec![
            ("author", Cell::Ref("account", author)),
            ("created", Cell::at(number * PERIOD_SECONDS / self.count("post"))),
            ("body", words(random, 8)),
            ("views", Cell::count(random.pareto(10, 100_000_000))),
        ];
        let likes = (0..random.pareto(1, 2000)).map(|_| self.contact(random, author)).collect();
        Row::new("post", number, cells).linked("likes", "account", likes)
    }

    fn payment(&self, random: &mut Random, number: u64) -> Row {
        let sender = random.clustered(self.accounts, COMMUNITY);
        let status = match random.below(100) {
            0 => "disputed",
            1..6 => "pending",
            _ => "settled",
        };
        let cells = vec![
            ("sender", Cell::Ref("account", sender)),
            ("recipient", Cell::Ref("account", self.contact(random, sender))),
            ("amount", amount(random)),
            ("created", Cell::at(self.paid(number))),
            ("status", Cell::keyword(status)),
        ];
        Row::new("payment", number, cells)
    }

    /// An account other than `of`: a member of its community, a hub, or any account.
    fn contact(&self, random: &mut Random, of: u64) -> u64 {
        let contact = match random.below(100) {
            0..60 => of - of % COMMUNITY + random.skewed(COMMUNITY),
            // The prime spreads the hubs over the communities.
            60..80 => (random.zipf(self.accounts) + 1) * 7919 % self.accounts,
            _ => random.below(self.accounts),
        };
        if contact == of { (of + 1) % self.accounts } else { contact }
    }

    /// The time of a payment. The volume grows quadratically, and peaks at the start of each day.
    fn paid(&self, payment: u64) -> u64 {
        let days = (payment as f64 / self.count("payment") as f64).cbrt() * (PERIOD_SECONDS / 86_400) as f64;
        ((days.trunc() + days.fract().powi(3)) * 86_400.0) as u64
    }
}

impl DataSet for Social {
    fn name(&self) -> &'static str {
        "social"
    }

    fn schema(&self) -> &'static str {
        SCHEMA
    }

    fn sql_schema(&self) -> &'static str {
        include_str!("../../queries/social.sql")
    }

    fn count(&self, table: &str) -> u64 {
        match table {
            "account" | "follower" => self.accounts,
            "post" | "payment" => self.accounts * ROWS_PER_ACCOUNT,
            _ => 0,
        }
    }

    fn row(&self, table: &str, number: u64) -> Row {
        let random = &mut Random::keyed(table, number);
        match table {
            "account" => self.account(random, number),
            "follower" => self.follower(random, number),
            "post" => self.post(random, number),
            _ => self.payment(random, number),
        }
    }

    fn load_order(&self) -> Vec<(&'static str, Range<u64>)> {
        let batches = |table| {
            (0..self.count(table)).step_by(BATCH as usize).map(move |first| (table, first..first + BATCH))
        };
        let activity = batches("post").zip(batches("payment")).flat_map(<[_; 2]>::from);
        batches("account").chain(batches("follower")).chain(activity).collect()
    }

    fn write(&self, number: u64) -> Vec<Change> {
        let (random, round) = (&mut Random::keyed("write", number), number / 4);
        let account = match random.below(10) {
            0 => hot_row(random.next(), self.accounts),
            _ => random.below(self.accounts),
        };
        let contact = vec![self.contact(random, account)];
        let update = |cells| Row::new("account", account, cells);
        match number % 4 {
            0 => vec![Change::Insert(self.row("post", self.count("post") + round))],
            1 => vec![
                Change::Insert(self.row("payment", self.count("payment") + round)),
                Change::Update(update(vec![("balance", amount(random))])),
            ],
            2 => {
                let seen = update(vec![("seen", Cell::at(PERIOD_SECONDS + number))]);
                vec![Change::Update(seen.linked("follows", "account", contact))]
            }
            _ => {
                let post = self.count("post") - 1 - random.zipf(self.count("post"));
                let viewed =
                    Row::new("post", post, vec![("views", Cell::count(random.pareto(10, 100_000_000)))]);
                vec![Change::Update(viewed.linked("likes", "account", contact))]
            }
        }
    }

    fn updated(&self) -> &'static [(&'static str, &'static [&'static str])] {
        &[("account", &["balance", "seen"]), ("post", &["views"])]
    }
}

fn amount(random: &mut Random) -> Cell {
    Cell::Decimal(random.pareto(500, 1_000_000_000))
}
