//! An issue tracker: projects, users, labels, issues and comments.
//!
//! Projects and users grow with the issues, so the distribution of degrees is the same at every size.

use std::ops::Range;

use super::application::{Cell, Change, DataSet, PERIOD_SECONDS, Row, hot_row, words};
use crate::random::Random;

/// The issues in one transaction of the load.
const BATCH: u64 = 1000;
/// The datoms of an issue, with its share of comments and users.
const DATOMS_PER_ISSUE: u64 = 30;
const COMMENTS_PER_ISSUE: u64 = 3;
const LABELS: u64 = 60;
/// The number of consecutive issues, users or projects among which popularity follows Zipf's law.
const GROUP: u64 = 50;

const SCHEMA: &str = "[
 {:db/ident :project/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :project/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :user/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :user/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :user/email :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/value}
 {:db/ident :label/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :label/name :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :issue/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :issue/project :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :issue/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :issue/status :db/valueType :db.type/keyword :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :issue/priority :db/valueType :db.type/long :db/cardinality :db.cardinality/one}
 {:db/ident :issue/author :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :issue/assignee :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :issue/created :db/valueType :db.type/instant :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :issue/updated :db/valueType :db.type/instant :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :issue/votes :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :issue/labels :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :issue/watchers :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :issue/project+created :db/valueType :db.type/tuple :db/tupleAttrs [:issue/project :issue/created]
  :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :issue/status+created :db/valueType :db.type/tuple :db/tupleAttrs [:issue/status :issue/created]
  :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :comment/number :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :comment/issue :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :comment/author :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :comment/created :db/valueType :db.type/instant :db/cardinality :db.cardinality/one :db/index true}
 {:db/ident :comment/body :db/valueType :db.type/string :db/cardinality :db.cardinality/one}]";

/// The tracker at one size.
pub struct Tracker {
    issues: u64,
}

impl Tracker {
    /// A tracker of about `datoms` datoms.
    pub fn new(datoms: u64) -> Tracker {
        Tracker { issues: (datoms / DATOMS_PER_ISSUE / BATCH).max(1) * BATCH }
    }

    fn issue(&self, random: &mut Random, number: u64) -> Row {
        let created = self.created(number);
        let updated = created + random.zipf(PERIOD_SECONDS.saturating_sub(created) + 1);
        let assignee = if random.below(10) < 7 { Cell::Ref("user", self.user(random)) } else { Cell::Null };
        let cells = vec![
            ("project", Cell::Ref("project", random.clustered(self.count("project"), GROUP))),
            ("title", words(random, 5)),
            ("status", status(random)),
            ("priority", Cell::count(5 - random.zipf(5))),
            ("author", Cell::Ref("user", self.user(random))),
            ("assignee", assignee),
            ("created", Cell::at(created)),
            ("updated", Cell::at(updated)),
            ("votes", Cell::count(random.pareto(1, 1_000_000) - 1)),
        ];
        let labels = (0..random.below(4)).map(|_| random.zipf(LABELS)).collect();
        let watchers = (1..random.pareto(1, 200)).map(|_| self.user(random)).collect();
        Row::new("issue", number, cells)
            .linked("labels", "label", labels)
            .linked("watchers", "user", watchers)
    }

    /// A comment on an issue of the last few groups.
    fn comment(&self, random: &mut Random, number: u64) -> Row {
        let newest = number / COMMENTS_PER_ISSUE;
        let group = (newest.min(self.issues - 1) / GROUP).saturating_sub(random.zipf(20));
        let cells = vec![
            ("issue", Cell::Ref("issue", group * GROUP + random.zipf(GROUP))),
            ("author", Cell::Ref("user", self.user(random))),
            ("created", Cell::at(self.created(newest + GROUP) + random.below(3600))),
            ("body", words(random, 10)),
        ];
        Row::new("comment", number, cells)
    }

    fn user(&self, random: &mut Random) -> u64 {
        random.clustered(self.count("user"), GROUP)
    }

    /// Issues are created in order, and every three share a timestamp, so a page cursor needs a tie-breaker.
    fn created(&self, issue: u64) -> u64 {
        (issue - issue % 3) * PERIOD_SECONDS / self.issues
    }
}

impl DataSet for Tracker {
    fn name(&self) -> &'static str {
        "tracker"
    }

    fn schema(&self) -> &'static str {
        SCHEMA
    }

    fn sql_schema(&self) -> &'static str {
        include_str!("../../queries/tracker.sql")
    }

    fn count(&self, table: &str) -> u64 {
        match table {
            "project" => self.issues / 500,
            "user" => self.issues / 20,
            "label" => LABELS,
            "issue" => self.issues,
            "comment" => self.issues * COMMENTS_PER_ISSUE,
            _ => 0,
        }
    }

    fn row(&self, table: &str, number: u64) -> Row {
        let random = &mut Random::keyed(table, number);
        let name = || ("name", Cell::Text(format!("{table} {number}")));
        match table {
            "project" => Row::new("project", number, vec![name()]),
            "label" => Row::new("label", number, vec![name()]),
            "user" => Row::new(
                "user",
                number,
                vec![name(), ("email", Cell::Text(format!("u{number}@example.com")))],
            ),
            "issue" => self.issue(random, number),
            _ => self.comment(random, number),
        }
    }

    fn load_order(&self) -> Vec<(&'static str, Range<u64>)> {
        let mut order = Vec::from(["project", "user", "label"].map(|table| (table, 0..self.count(table))));
        for first in (0..self.issues).step_by(BATCH as usize) {
            order.push(("issue", first..first + BATCH));
            order.push(("comment", first * COMMENTS_PER_ISSUE..(first + BATCH) * COMMENTS_PER_ISSUE));
        }
        order
    }

    fn write(&self, number: u64) -> Vec<Change> {
        let (random, round) = (&mut Random::keyed("write", number), number / 5);
        let issue = match random.below(10) {
            0 => hot_row(random.next(), self.issues),
            _ => random.below(self.issues),
        };
        let now = ("updated", Cell::at(self.created(self.issues + round)));
        let update = |cells| Row::new("issue", issue, cells);
        match number % 5 {
            0 => vec![Change::Insert(self.row("issue", self.issues + round))],
            1 => vec![Change::Insert(self.row("comment", self.count("comment") + round))],
            2 => vec![Change::Update(update(vec![("status", status(random)), now]))],
            3 => vec![Change::Update(update(vec![("assignee", Cell::Ref("user", self.user(random))), now]))],
            _ => {
                let voted = update(vec![("votes", Cell::count(random.pareto(1, 1_000_000)))]);
                vec![Change::Update(voted.linked("watchers", "user", vec![self.user(random)]))]
            }
        }
    }

    fn updated(&self) -> &'static [(&'static str, &'static [&'static str])] {
        &[("issue", &["status", "updated", "votes"])]
    }
}

fn status(random: &mut Random) -> Cell {
    Cell::keyword(match random.below(100) {
        0..2 => "blocked",
        2..10 => "started",
        10..30 => "open",
        _ => "closed",
    })
}
