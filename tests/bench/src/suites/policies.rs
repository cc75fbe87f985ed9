//! The `policies` suite: the same reads without a policy and with a tenant or membership policy, next to PostgreSQL
//! with row-level security off and on.
//!
//! Each measured request restricts the database value again, as a peer server does, so no verdict is reused between
//! requests. The caller may read one in eight of the todos, or all of them in the rows marked `all`.

mod postgres;

use annals_db::{Actor, Context, Db, Limits, transact};
use annals_edn::{Edn, read_one};
use annals_query::policy::Policies;
use annals_query::{Argument, Datalog, Prepared, QueryCtx, answer};
use anyhow::{Result, ensure};

use crate::cases;
use crate::measure::{Figure, Timing, measure};
use crate::places::{Place, Places};
use crate::postgres::Postgres;
use crate::report::Report;
use crate::store::Store;

const SUITE: &str = "policies";
const LISTS: usize = 800;
/// The number of todos in each list.
const PER_LIST: usize = 128;
const TODOS: usize = LISTS * PER_LIST;
/// The number of users of each tenant, who are the members of all of its lists.
const MEMBERS: usize = 8;
/// The number of requests per measured run of a small read, which hides the cost of reading the clock.
const REQUESTS: usize = 16;

const SCHEMA: &str = "[
 {:db/ident :tenant/id :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :user/id :db/valueType :db.type/string :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :row/tenant :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :row/org :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :list/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :list/member :db/valueType :db.type/ref :db/cardinality :db.cardinality/many}
 {:db/ident :todo/id :db/valueType :db.type/long :db/cardinality :db.cardinality/one :db/unique :db.unique/identity}
 {:db/ident :todo/list :db/valueType :db.type/ref :db/cardinality :db.cardinality/one}
 {:db/ident :todo/title :db/valueType :db.type/string :db/cardinality :db.cardinality/one}
 {:db/ident :todo/size :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";

const FUNCTIONS: &str = "[
 {:db/ident :app/tenant? :db/fn {:params [?e ?id] :where [[?e :row/tenant ?t] [?t :tenant/id ?id]]}}
 {:db/ident :app/org? :db/fn {:params [?e ?id] :where [[?e :row/org ?id]]}}
 {:db/ident :app/member?
  :db/fn {:params [?e ?sub]
          :where [(or-join [?e ?sub]
                    (and [?e :todo/list ?l] [?l :list/member ?u] [?u :user/id ?sub])
                    (and [?e :list/member ?u] [?u :user/id ?sub])
                    [?e :user/id ?sub])]}}
 {:db/ident :app/computed? :db/fn {:params [?e ?id] :where [[?e :row/org ?org] [(clojure.string/starts-with? ?org ?id)]]}}]";

/// The names and predicates of the policies. The last has no shape that can be evaluated by lookups.
const POLICIES: [(&str, &str); 4] = [
    ("tenant", "(app/tenant? ?e ?claim/tenant)"),
    ("tenant value", "(app/org? ?e ?claim/tenant)"),
    ("membership", "(app/member? ?e ?claim/sub)"),
    ("computed", "(app/computed? ?e ?claim/tenant)"),
];

/// One read in both languages. `?id` and `:id` are the number of a todo or list that the caller can read.
struct Read {
    name: &'static str,
    datalog: &'static str,
    sql: &'static str,
    /// the number of rows; `None` for one per visible todo
    rows: Option<usize>,
    is_scan: bool,
}

const READS: [Read; 6] = [
    Read {
        name: "point",
        datalog: "[:find ?t :in $ ?id :where [?e :todo/id ?id] [?e :todo/title ?t]]",
        sql: "select title from todo where id = :id",
        rows: Some(1),
        is_scan: false,
    },
    Read {
        name: "join 128",
        datalog: "[:find ?t ?n :in $ ?id :where [?l :list/id ?id] [?e :todo/list ?l] [?e :todo/title ?t] [?e :todo/size ?n]]",
        sql: "select title, size from list join todo on todo.list = list.id where list.id = :id",
        rows: Some(PER_LIST),
        is_scan: false,
    },
    Read {
        name: "pull 1",
        datalog: "[:find (pull ?e [*]) :in $ ?id :where [?e :todo/id ?id]]",
        sql: "select * from todo where id = :id",
        rows: Some(1),
        is_scan: false,
    },
    Read {
        name: "pull 128",
        datalog: "[:find (pull ?e [*]) :in $ ?id :where [?l :list/id ?id] [?e :todo/list ?l]]",
        sql: "select todo.* from list join todo on todo.list = list.id where list.id = :id",
        rows: Some(PER_LIST),
        is_scan: false,
    },
    Read {
        name: "scan",
        datalog: "[:find ?e ?t :in $ _ :where [?e :todo/title ?t]]",
        sql: "select id, title from todo",
        rows: None,
        is_scan: true,
    },
    Read {
        name: "sum",
        datalog: "[:find (sum ?n) :with ?e :in $ _ :where [?e :todo/size ?n]]",
        sql: "select sum(size) from todo",
        rows: Some(1),
        is_scan: true,
    },
];

/// Measures each read with each policy, and prints the ratios to the read without a policy.
pub fn policies(report: &mut Report, timing: Timing, places: &[Place]) -> Result<()> {
    let mut table =
        "| read | system | no policy, us | tenant | tenant value | membership | computed |\n".to_owned();
    table.push_str("|---|---|---:|---:|---:|---:|---:|\n");
    let postgres =
        Postgres::with_roles().inspect_err(|error| report.note(SUITE, &format!("SKIPPED postgres: {error}")));
    for (tenants, suffix) in [(8, ""), (1, " all")] {
        let places = Places::of(&load(tenants)?, places)?;
        if let Ok(postgres) = &postgres {
            postgres.load(tenants)?;
        }
        for read in READS.iter().filter(|read| tenants > 1 || read.is_scan) {
            let name = format!("{}{suffix}", read.name);
            if !report.wants(&name) {
                continue;
            }
            for (place, db) in places.warm() {
                let mut figures = vec![Some(in_process(timing, db, read, None, tenants)?)];
                for (_, policy) in POLICIES {
                    figures.push(Some(in_process(timing, db, read, Some(policy), tenants)?));
                }
                table.push_str(&record(report, &format!("{name}{place}"), crate::report::ANNALS, &figures));
            }
            if let Ok(postgres) = &postgres {
                table.push_str(&record(report, &name, "postgres", &postgres.measure(read, tenants)?));
            }
        }
    }
    report.table(&table);
    Ok(())
}

/// Reports the figures without a policy and for [`POLICIES`], and returns their line of the table.
fn record(report: &mut Report, read: &str, system: &str, figures: &[Option<Figure>]) -> String {
    let (mut line, plain) = (format!("| {read} | {system} |"), figures[0].map_or(f64::NAN, |it| it.median));
    let names = std::iter::once("no policy").chain(POLICIES.map(|(name, _)| name));
    for (at, (name, figure)) in names.zip(figures).enumerate() {
        figure.inspect(|figure| report.system(SUITE, &format!("{read}, {name}"), system, *figure, "us"));
        line.push_str(&match figure {
            Some(_) if at == 0 => format!(" {plain:.1} |"),
            Some(figure) => format!(" {:.2}x |", figure.median / plain),
            None => " |".to_owned(),
        });
    }
    line + "\n"
}

/// Microseconds per request.
fn in_process(timing: Timing, db: &Db, read: &Read, policy: Option<&str>, tenants: usize) -> Result<Figure> {
    let claims = [("tenant".to_owned(), Edn::string("t0")), ("sub".to_owned(), Edn::string("u0-0"))];
    let (policies, actor) = (Policies::default(), Actor::new("jwt:u0-0".into(), claims.into()));
    let predicates = policy.map(read_one).transpose()?.map(|predicate| [predicate]);
    let arguments = |id: usize| -> Result<[Argument; 2]> {
        let db = match &predicates {
            Some(read) => policies.restrict(db, db, read, &actor)?,
            None => db.clone(),
        };
        Ok([Argument::Db(db), Argument::Form(Edn::long(id as i64))])
    };
    let prepared = Prepared::new(&read_one(read.datalog)?, &arguments(0)?)?;
    let (requests, pulls) = (if read.is_scan { 1 } else { REQUESTS }, read.datalog.contains("pull"));
    let rows = read.rows.unwrap_or(if policy.is_some() { TODOS / tenants } else { TODOS });
    let mut id = 0;
    let mut request = || -> Result<usize> {
        id = (id + tenants) % LISTS;
        let args = arguments(id)?;
        ensure!(prepared.fits(&args), "the plan fits");
        if !pulls {
            return cases::count(&prepared, &args);
        }
        let result = answer(&prepared, &args, QueryCtx::default())?;
        Ok(result.as_set().or(result.as_seq()).map_or(0, <[Edn]>::len))
    };
    let figure = measure(timing, rows * requests, || (0..requests).map(|_| request()).sum())?;
    let micros = |ms: f64| ms * 1e3 / requests as f64;
    Ok(Figure { median: micros(figure.median), min: micros(figure.min) })
}

/// Todo `i` is in list `i % LISTS`, and list `i` belongs to tenant `i % tenants`, so that visible rows are scattered.
fn load(tenants: usize) -> Result<Store> {
    let mut store = Store::new(SCHEMA)?;
    let tenant = |i: usize| format!(":row/tenant [:tenant/id \"t{0}\"] :row/org \"t{0}\"", i % tenants);
    store.load(&String::from_iter((0..tenants).map(|t| format!("{{:tenant/id \"t{t}\"}}"))))?;
    let user = |i: usize| format!("{{:user/id \"u{}-{}\"}}", i / MEMBERS, i % MEMBERS);
    store.load(&String::from_iter((0..tenants * MEMBERS).map(user)))?;
    let list = |i: usize| {
        let members = String::from_iter((0..MEMBERS).map(|m| format!("[:user/id \"u{}-{m}\"]", i % tenants)));
        format!("{{:list/id {i} :list/member [{members}] {}}}", tenant(i))
    };
    store.load(&String::from_iter((0..LISTS).map(list)))?;
    let todo = |i: usize| {
        let (list, size) = (i % LISTS, i % 100);
        format!(
            "{{:todo/id {i} :todo/list [:list/id {list}] :todo/title \"todo {i}\" :todo/size {size} {}}}",
            tenant(i)
        )
    };
    store.load(&String::from_iter((0..TODOS).map(todo)))?;
    let (now, limits, functions) = (store.db.last_instant(), Limits::default(), &Datalog::default());
    let context = Context { now, limits, functions, ..Context::default() };
    store.db = store.db.apply(&transact(&store.db, &read_one(FUNCTIONS)?, &context)?)?;
    Ok(store)
}
