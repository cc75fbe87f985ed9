//! The `history` suite: the questions of an auditor, next to PostgreSQL with indexed tables of versions. Both are timed
//! without a client. Selective questions also run on a tenth of the data, with a cold cache and under a policy.

mod data;
mod postgres;
mod question;

use std::time::Instant;

use annals_db::{Actor, Context, Db, Limits, transact};
use annals_edn::{Edn, Forms, read_one};
use annals_query::policy::Policies;
use annals_query::{Datalog, Position, Prepared, QueryCtx, Timer};
use anyhow::{Result, ensure};

use crate::measure::{Figure, Timing, measure};
use crate::postgres::Postgres;
use crate::report::Report;
use crate::store::Store;
use crate::stored::Stored;
use crate::workload::Setup;
use data::{DataSet, Kind};
use question::{Answer, Parameters, Question};

const SUITE: &str = "history";
const QUESTIONS: &str = include_str!("../../queries/history.edn");
/// Increase it when the generated data changes.
const DATA_VERSION: u32 = 1;
/// The last of this many parts of the transactions is not indexed yet.
const NOVEL_PART: u64 = 50;
const COLD_RUNS: usize = 9;
const PREDICATE: &str = "[{:db/ident :row/visible? :db/fn {:params [?e ?org]
  :where [(or-join [?e ?org] [?e :row/org ?org] [?e :user/name] [?e :db/txInstant])]}}]";

/// A data set in Annals.
struct Loaded {
    data: DataSet,
    stored: Stored,
    db: Db,
}

/// Runs the suite. It fails if the two systems disagree.
pub fn history(report: &mut Report, setup: &Setup<'_>, with_postgres: bool) -> Result<()> {
    let questions = Forms::new(QUESTIONS).map(|form| Question::read(&form?)).collect::<Result<Vec<_>>>()?;
    let postgres = with_postgres.then(postgres::start).transpose()?;
    let mut table = String::from(
        "| Question | Annals (µs) | PostgreSQL (µs) | Ratio | Growth | cold | under a policy |\n|---|--:|--:|--:|--:|--:|--:|\n",
    );
    let mut ratios = Vec::new();
    for kind in [Kind::Meters, Kind::Tickets] {
        let is_wanted = |question: &&Question| question.data == kind.name() && report.wants(&question.name);
        let questions = Vec::from_iter(questions.iter().filter(is_wanted));
        if questions.is_empty() {
            continue;
        }
        let (small, large) =
            (Loaded::new(setup, kind, setup.datoms / 10)?, Loaded::new(setup, kind, setup.datoms)?);
        postgres.iter().try_for_each(|postgres| postgres::load(postgres, &large.data))?;
        for question in questions {
            if setup.options.explain {
                report.table(&large.explain(question, false)?);
                report.table(&format!("under a policy: {}", large.explain(question, true)?));
                continue;
            }
            let (own, other) = compare(report, setup.timing, question, &large, postgres.as_ref())?;
            ratios.extend(other.map(|other| own / other));
            let other = other.map_or(" | ".to_owned(), |other| format!("{other:.0} | {:.2}", own / other));
            let growth = match question.is_selective {
                true => growth(report, setup.timing, question, [&small, &large], own)?,
                false => " | | ".to_owned(),
            };
            table += &format!("| {} | {own:.0} | {other} | {growth} |\n", question.name);
        }
    }
    if !ratios.is_empty() {
        let mean = (ratios.iter().map(|ratio| ratio.ln()).sum::<f64>() / ratios.len() as f64).exp();
        table += &format!("| geometric mean | | | {mean:.2} | | | |\n");
    }
    report.table(&table);
    Ok(())
}

/// The microseconds of Annals and of PostgreSQL.
fn compare(
    report: &mut Report,
    timing: Timing,
    question: &Question,
    loaded: &Loaded,
    postgres: Option<&Postgres>,
) -> Result<(f64, Option<f64>)> {
    let (own, answer) = loaded.warm(timing, question, false)?;
    ensure!(answer.rows > 0, "{} has no rows", question.name);
    report.figure(SUITE, &question.name, own, "us");
    let Some(postgres) = postgres else { return Ok((own.median, None)) };
    let (other, expected) = postgres::measure(postgres, timing, question, &loaded.data)?;
    ensure!(answer == expected, "{}: {answer:?}, but PostgreSQL has {expected:?}", question.name);
    report.system(SUITE, &question.name, "postgres", other, "us");
    Ok((own.median, Some(other.median)))
}

/// The cells with the time on the large data divided by that on the small, for each condition.
fn growth(
    report: &mut Report,
    timing: Timing,
    question: &Question,
    sizes: [&Loaded; 2],
    warm: f64,
) -> Result<String> {
    let mut record = |condition: &str, figure: Figure| {
        report.figure(SUITE, &format!("{}, {condition}", question.name), figure, "us");
        figure.median
    };
    let [small, large] = sizes;
    let plain = warm / record("a tenth", small.warm(timing, question, false)?.0);
    let cold = record("cold", large.cold(question)?) / record("cold, a tenth", small.cold(question)?);
    let restricted = record("policy", large.warm(timing, question, true)?.0)
        / record("policy, a tenth", small.warm(timing, question, true)?.0);
    Ok(format!("{plain:.1} | {cold:.1} | {restricted:.1}"))
}

impl Loaded {
    fn new(setup: &Setup<'_>, kind: Kind, versions: u64) -> Result<Loaded> {
        let data = DataSet::new(kind, versions);
        let indexed = (data.transactions - data.transactions / NOVEL_PART) as usize;
        // The first form creates the users.
        let forms = data.forms(0).map(|text| Ok(read_one(&text)?));
        let dir = setup.work.join(format!("{}-{versions}-v{DATA_VERSION}", kind.name()));
        let stored = Stored::find_or_load(&dir, &data.schema(), forms.take(indexed))?;
        let mut store = Store::resume(stored.open(stored.port(None)?)?);
        store.set_clock(data::instant(data.transactions + data::FIRST_T));
        for text in data.forms(indexed - 1) {
            store.transact(&read_one(&text)?)?;
        }
        let (now, limits, functions) = (store.db.last_instant(), Limits::default(), &Datalog::default());
        let context = Context { now, limits, functions, ..Context::default() };
        let db = store.db.apply(&transact(&store.db, &read_one(PREDICATE)?, &context)?)?;
        db.maintain();
        Ok(Loaded { data, stored, db })
    }

    /// Returns a function that gives the database for one request, with or without a policy.
    fn reader(&self, is_restricted: bool) -> Result<impl Fn() -> Result<Db>> {
        let (policies, policy) = (Policies::default(), [read_one("(row/visible? ?e ?claim/org)")?]);
        let actor = Actor::new("jwt:auditor".into(), [("org".to_owned(), Edn::string("a"))].into());
        Ok(move || {
            Ok(if is_restricted {
                policies.restrict(&self.db, &self.db, &policy, &actor)?
            } else {
                self.db.clone()
            })
        })
    }

    /// Microseconds per run, and the answer to all sets of parameters.
    fn warm(&self, timing: Timing, question: &Question, is_restricted: bool) -> Result<(Figure, Answer)> {
        let db = self.reader(is_restricted)?;
        let sets = question.parameters(&self.data);
        let prepared = Prepared::new(&question.query, &question.arguments(&db()?, &sets[0])?)?;
        let mut shift = 0;
        let mut pass = |is_checked: bool| -> Result<Answer> {
            let mut answer = Answer::default();
            // A view of the past that is read repeatedly would be cached.
            shift += i64::from(!is_checked && !question.is_selective);
            for [t, id, user, last] in &sets {
                let args = question.arguments(&db()?, &[t + shift, *id, *user, *last])?;
                answer.add(&prepared, &args, is_checked)?;
            }
            Ok(answer)
        };
        let answer = pass(true)?;
        let figure = measure(timing, answer.rows, || Ok(pass(false)?.rows))?;
        let micros = |ms: f64| ms * 1e3 / sets.len() as f64;
        Ok((Figure { median: micros(figure.median), min: micros(figure.min) }, answer))
    }

    /// The analyzed plan for the first set of parameters, after some runs that fill the caches.
    fn explain(&self, question: &Question, is_restricted: bool) -> Result<String> {
        let args =
            question.arguments(&self.reader(is_restricted)?()?, &question.parameters(&self.data)[0])?;
        let (prepared, started) = (Prepared::new(&question.query, &args)?, Instant::now());
        (0..3).try_for_each(|_| Answer::default().add(&prepared, &args, false))?;
        let clock = || started.elapsed().as_nanos() as u64;
        let all_rows = (&Position::default(), u64::MAX);
        Ok(format!(
            "{}\n{}",
            question.name,
            prepared.analyze(&args, QueryCtx::default(), Timer::new(&clock), all_rows)?
        ))
    }

    /// Microseconds for planning and running the question on the indexed transactions, with an empty cache.
    fn cold(&self, question: &Question) -> Result<Figure> {
        let run = |set: &Parameters| -> Result<f64> {
            let (db, started) = (self.stored.open(self.stored.port(None)?)?, Instant::now());
            let args = question.arguments(&db, set)?;
            Answer::default().add(&Prepared::new(&question.query, &args)?, &args, false)?;
            Ok(started.elapsed().as_secs_f64() * 1e6)
        };
        let sets = question.parameters(&self.data);
        Ok(Figure::of(sets.iter().cycle().take(COLD_RUNS).map(run).collect::<Result<_>>()?))
    }
}
