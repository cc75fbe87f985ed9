//! The questions of `queries/history.edn`, and their parameters.

use annals_db::{Db, EntityId, Point, T, Value};
use annals_edn::Edn;
use annals_query::{Argument, Datum, Prepared, QueryCtx};
use anyhow::{Context, Result, bail};

use super::data::{DataSet, FIRST_T, PER_DAY, USERS, instant};
use crate::random::Random;

/// The sets of parameters of a selective question, and of another.
const SETS: (u64, u64) = (32, 2);

/// One question in both languages.
pub struct Question {
    pub name: String,
    /// the name of its data set
    pub data: String,
    pub query: Edn,
    pub sql: String,
    /// its result does not grow with the database
    pub is_selective: bool,
    /// the names of the parameters that the query takes, and of those that select its view
    inputs: Vec<String>,
    view: Vec<String>,
}

/// What both systems must agree on.
#[derive(Debug, Default, PartialEq)]
pub struct Answer {
    pub rows: usize,
    /// of the first column, which is an integer
    pub sum: i128,
}

/// The integers from which all parameters are derived: a t, the id of an entity, a user, and the last t.
pub type Parameters = [i64; 4];

impl Question {
    pub fn read(form: &Edn) -> Result<Question> {
        let text = |key: &str| {
            Ok::<_, anyhow::Error>(form.get(key).and_then(Edn::as_str).context(key.to_owned())?.to_owned())
        };
        let words =
            |key: &str| Vec::from_iter(text(key).unwrap_or_default().split_whitespace().map(str::to_owned));
        Ok(Question {
            name: text("name")?,
            data: text("data")?,
            query: form.get("query").context("query")?.clone(),
            sql: text("sql")?,
            is_selective: form.get("whole").is_none(),
            inputs: words("in"),
            view: words("view"),
        })
    }

    /// The same for every run and for both systems.
    pub fn parameters(&self, data: &DataSet) -> Vec<Parameters> {
        let draw = |number| {
            let mut random = Random::keyed(&self.name, number);
            let t = FIRST_T + data.transactions / 10 + random.below(data.transactions * 3 / 4);
            let last = FIRST_T + data.transactions - 1;
            [t, 1 + random.below(data.entities / 2), random.below(USERS), last].map(|it| it as i64)
        };
        (0..if self.is_selective { SETS.0 } else { SETS.1 }).map(draw).collect()
    }

    /// The view of `db` and the inputs for one set of parameters.
    pub fn arguments(&self, db: &Db, set: &Parameters) -> Result<Vec<Argument>> {
        let [t, id, user, last] = *set;
        let (t, mut view) = (t as u64, db.clone());
        for word in &self.view {
            view = match word.as_str() {
                "history" => view.history(),
                "as-of-date" => view.as_of(db.point(Point::Instant(instant(t)))?),
                "as-of-end" => view.as_of(db.point(Point::Instant(instant(last as u64 * 9 / 10)))?),
                "ten-after" => view.since(T(t)).as_of(T(t + 10)),
                "last-day" => view.since(T(last as u64 - PER_DAY)),
                other => bail!("unknown view {other}"),
            };
        }
        let input = |name: &String| {
            Ok(Argument::Data(Datum::Value(match name.as_str() {
                "tx" => Value::Ref(EntityId::of_tx(T(t))),
                "id" => Value::Long(id),
                "user" => Value::String(format!("u{user}").into()),
                "date" => Value::Instant(instant(t)),
                "day-later" => Value::Instant(instant(t + PER_DAY)),
                "week-later" => Value::Instant(instant(t + 7 * PER_DAY)),
                other => bail!("unknown input {other}"),
            })))
        };
        std::iter::once(Ok(Argument::Db(view))).chain(self.inputs.iter().map(input)).collect()
    }
}

impl Answer {
    /// Runs a query, and adds its rows. Only a checked run adds to the sum.
    pub fn add(&mut self, prepared: &Prepared, args: &[Argument], is_checked: bool) -> Result<()> {
        let mut rows = prepared.run(args, QueryCtx::default())?;
        while let Some(batch) = rows.next()? {
            self.rows += batch.rows;
            for row in (0..batch.rows).take_while(|_| is_checked) {
                let first = batch.columns[0].get(row).value().and_then(|value| value.as_ref().as_integer());
                self.sum += i128::from(first.context("the first column must be an integer")?);
            }
        }
        Ok(())
    }
}
