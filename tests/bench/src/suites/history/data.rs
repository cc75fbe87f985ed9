//! Two histories with a hundred transactions a day, by 50 users.
//!
//! *Meters* have twenty versions each, and every transaction writes twenty of them. Meter 0 has 10,000 versions at any
//! size. *Tickets* are created, changed and deleted one per transaction.

use annals_edn::{Edn, Node};

use crate::random::Random;

pub const USERS: u64 = 50;
pub const PER_DAY: u64 = 100;
/// The t of the first generated transaction, after those of the schema and the users.
pub const FIRST_T: u64 = 3;
/// The rows of a transaction, and the versions of a meter.
const WIDTH: u64 = 20;
const HOT_VERSIONS: u64 = 10_000;
/// 2000-01-01
const START_MILLIS: i64 = 946_684_800_000;
const DAY_MILLIS: i64 = 86_400_000;
const STATES: [&str; 4] = ["open", "started", "review", "closed"];
/// A change goes to one of this many newest tickets.
const ACTIVE_TICKETS: u64 = 500;

const COMMON: [(&str, &str, &str); 3] =
    [("row/org", "string", ":db/index true"), ("user/name", "string", UNIQUE), ("audit/user", "ref", "")];
const METER: [(&str, &str, &str); 2] = [("meter/id", "long", UNIQUE), ("meter/reading", "long", "")];
const TICKET: [(&str, &str, &str); 4] = [
    ("ticket/id", "long", UNIQUE),
    ("ticket/title", "string", ""),
    ("ticket/status", "string", ":db/index true"),
    ("ticket/assignee", "ref", ""),
];
const UNIQUE: &str = ":db/unique :db.unique/identity";

#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Meters,
    Tickets,
}

/// One history at one size.
pub struct DataSet {
    pub kind: Kind,
    pub transactions: u64,
    /// the ids of entities are below this
    pub entities: u64,
}

/// One version of an entity.
pub enum Version {
    Reading { meter: u64, value: u64 },
    Ticket { id: u64, status: &'static str, assignee: u64 },
    Deleted { id: u64 },
}

/// A generated transaction.
pub struct Transaction {
    pub t: u64,
    pub user: u64,
    pub versions: Vec<Version>,
}

/// The time of transaction `t`, in milliseconds.
pub fn instant(t: u64) -> i64 {
    START_MILLIS + t as i64 * (DAY_MILLIS / PER_DAY as i64)
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Meters => "meters",
            Kind::Tickets => "tickets",
        }
    }
}

impl DataSet {
    /// With `versions` readings of meters, or a tenth as many versions of tickets.
    pub fn new(kind: Kind, versions: u64) -> DataSet {
        match kind {
            Kind::Meters => DataSet { kind, transactions: versions / WIDTH, entities: versions / WIDTH },
            Kind::Tickets => DataSet { kind, transactions: versions / 10, entities: versions / 40 },
        }
    }

    pub fn schema(&self) -> String {
        let own = if self.kind == Kind::Meters { &METER[..] } else { &TICKET };
        let definition = |(name, ty, more): &(&str, &str, &str)| {
            format!(
                "{{:db/ident :{name} :db/valueType :db.type/{ty} :db/cardinality :db.cardinality/one {more}}}"
            )
        };
        format!("[{{{}}} {}]", dated(1), String::from_iter(COMMON.iter().chain(own).map(definition)))
    }

    /// The transactions after the schema, as EDN. Unless `skipped` is zero, they start after that many generated ones.
    pub fn forms(&self, skipped: usize) -> impl Iterator<Item = String> {
        let users = String::from_iter((0..USERS).map(|user| format!("{{:user/name \"u{user}\"}}")));
        let user = |number: u64| format!("[:user/name \"u{number}\"]");
        let org = |id: u64| if id % 4 == 3 { ":row/org \"b\"" } else { ":row/org \"a\"" };
        let form = move |version: &Version| match *version {
            Version::Reading { meter, value } => {
                format!("{{:meter/id {meter} :meter/reading {value} {}}}", org(meter))
            }
            Version::Ticket { id, status, assignee } => format!(
                "{{:ticket/id {id} :ticket/title \"Ticket {id}\" :ticket/status \"{status}\" :ticket/assignee {} {}}}",
                user(assignee),
                org(id)
            ),
            Version::Deleted { id } => format!("[:db/retractEntity [:ticket/id {id}]]"),
        };
        let text = move |tx: Transaction| {
            let forms = String::from_iter(tx.versions.iter().map(form));
            format!("[{{{} :audit/user {}}} {forms}]", dated(tx.t), user(tx.user))
        };
        let users = (skipped == 0).then(|| format!("[{{{}}} {users}]", dated(2)));
        users.into_iter().chain(self.generate().skip(skipped).map(text))
    }

    pub fn generate(&self) -> impl Iterator<Item = Transaction> {
        let (mut random, mut tickets) = (Random(7), Vec::new());
        (0..self.transactions).map(move |number| {
            let versions = match self.kind {
                Kind::Meters => self.readings(number, &mut random),
                Kind::Tickets => vec![ticket(number, &mut tickets, &mut random)],
            };
            Transaction { t: number + FIRST_T, user: random.below(USERS), versions }
        })
    }

    /// The first transactions create the meters, and the others read one from each twentieth of them.
    fn readings(&self, number: u64, random: &mut Random) -> Vec<Version> {
        let part = self.entities / WIDTH;
        let has_hot = number.is_multiple_of((self.transactions / HOT_VERSIONS).max(1));
        let mut meters = Vec::from_iter(
            (0..WIDTH).map(|at| 1 + at * part + if number < part { number } else { random.below(part) }),
        );
        meters.extend(has_hot.then_some(0));
        // No value of a meter repeats, and their order is not that of time.
        meters
            .into_iter()
            .map(|meter| Version::Reading { meter, value: (random.below(1000) << 24) + number })
            .collect()
    }
}

/// Every fourth transaction creates a ticket. `tickets` has the status and the assignee of those that are not deleted.
fn ticket(number: u64, tickets: &mut Vec<Option<(usize, u64)>>, random: &mut Random) -> Version {
    let count = tickets.len() as u64;
    let mut active = (0..8).map(|_| count.checked_sub(1 + random.below(ACTIVE_TICKETS)));
    let chosen = active.find_map(|id| id.filter(|id| tickets[*id as usize].is_some()));
    let (id, state) = match chosen.filter(|_| !number.is_multiple_of(4)).map(|id| (id, tickets[id as usize]))
    {
        Some((id, Some((status, assignee)))) => match random.below(30) {
            0 => (id, None),
            1..10 => (id, Some((status, (assignee + 1 + random.below(USERS - 1)) % USERS))),
            _ => (id, Some(((status + 1) % STATES.len(), assignee))),
        },
        _ => {
            tickets.push(None);
            (count, Some((0, random.below(USERS))))
        }
    };
    tickets[id as usize] = state;
    state.map_or(Version::Deleted { id }, |(status, assignee)| Version::Ticket {
        id,
        status: STATES[status],
        assignee,
    })
}

fn dated(t: u64) -> String {
    format!(":db/id \"annals.tx\" :db/txInstant {}", Edn::from(Node::Instant(instant(t))))
}
