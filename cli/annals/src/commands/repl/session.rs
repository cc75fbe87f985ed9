//! The state of a shell session, and the execution of its commands.

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use annals_client::{Client, DEFAULT_TIMEOUT, Edn, Read, Subject, TxId};
use annals_edn::{Code, Error};
use annals_operations::failure::Failure;
use annals_wire::v1;
use annals_wire::v1::time_point::Point;

use super::command::{Call, Command, ExplainMode, Setting, Source, help, parse};
use super::display::Display;
use super::schema::Schema;
use super::statements::{Statement, Stop};
use crate::commands::{from_group_or_peers, watch};
use crate::output::layout::{stdout_width, wrapped};
use crate::output::{note, print};

/// The current database and settings. The client makes later reads see the session's own transactions.
pub struct Session {
    client: Client,
    display: Display,
    database: Option<String>,
    view: v1::View,
    timeout: Duration,
    timing: bool,
    /// The transaction whose response is outstanding.
    in_flight: Option<TxId>,
    /// Whether `\watch` is running, which only Ctrl-C ends.
    is_watching: bool,
}

impl Session {
    pub fn new(client: Client, display: Display) -> Session {
        let (database, view, timing, in_flight, is_watching) = Default::default();
        Session { client, display, database, view, timeout: DEFAULT_TIMEOUT, timing, in_flight, is_watching }
    }

    pub fn database(&self) -> Option<&str> {
        self.database.as_deref()
    }

    /// The database and its view: `shop=> ` or `shop (as-of 5, history)=> `.
    pub fn prompt(&self) -> String {
        let as_of = self.view.as_of.map(|point| format!("as-of {}", point_text(point)));
        let since = self.view.since.map(|point| format!("since {}", point_text(point)));
        let history = self.view.history.then(|| "history".to_owned());
        let view: Vec<String> = [as_of, since, history].into_iter().flatten().collect();
        let database = self.database().unwrap_or("(no database)");
        if view.is_empty() {
            format!("{database}=> ")
        } else {
            format!("{database} ({})=> ", view.join(", "))
        }
    }

    /// Switches to the current state of `database`. On failure the session is unchanged.
    pub async fn connect(&mut self, database: &str) -> Result<(), Error> {
        self.check(database, None).await?;
        (self.database, self.view) = (Some(database.to_owned()), v1::View::default());
        Ok(())
    }

    /// Executes a statement and prints its result. Breaks for `\q`.
    pub async fn execute(&mut self, statement: &Statement) -> Result<ControlFlow<()>, Failure> {
        let Some(command) = parse(&statement.text).map_err(|error| statement.failure(error))? else {
            return Ok(ControlFlow::Continue(()));
        };
        let timed = self.timing && !matches!(command, Command::Set(_) | Command::Help | Command::Quit);
        let started = Instant::now();
        let flow = self.dispatch(command, statement).await.map_err(|stop| match stop {
            Stop::Failed(error) => statement.failure(error),
            Stop::Output(error) => error.into(),
            Stop::Located(failure) => failure,
        })?;
        if timed {
            note(format_args!("Time: {:.3} ms", started.elapsed().as_secs_f64() * 1e3));
        }
        Ok(flow)
    }

    /// The error to report after Ctrl-C has abandoned [`Session::execute`], unless that is its normal end.
    pub fn interrupted(&mut self) -> Option<Error> {
        if std::mem::take(&mut self.is_watching) {
            return None;
        }
        Some(match self.in_flight.take().zip(self.database()) {
            Some((id, database)) => Error::new(
                Code::UnknownOutcome,
                "stopped waiting for the transaction, which may still commit",
            )
            .hint(format!("check its outcome with 'annals tx status {database} {id}'")),
            None => Error::new(Code::Cancelled, "statement cancelled"),
        })
    }

    /// Fails unless `database` exists and can be read as of `as_of`.
    async fn check(&self, database: &str, as_of: Option<v1::TimePoint>) -> Result<(), Error> {
        let read = self.read(v1::View { as_of, ..v1::View::default() });
        self.client.pull(database, "[:db/id]", &[":db/ident".to_owned()], &read).await.map(drop)
    }

    async fn dispatch(
        &mut self,
        command: Command<'_>,
        statement: &Statement,
    ) -> Result<ControlFlow<()>, Stop> {
        match command {
            Command::Query(call) => self.query(&call).await?,
            Command::Watch(call) => match self.watch(&call, statement).await? {},
            Command::Explain { call, mode } => self.explain(&call, mode).await?,
            Command::Pull { pattern, entity } => self.pull(pattern, entity).await?,
            Command::Transact(transactions) => self.transact(&transactions).await?,
            Command::Databases => self.databases().await?,
            Command::Connect(database) => self.connect(database).await?,
            Command::Describe(name) => self.schema().await?.describe(name, &self.display).await?,
            Command::Functions => self.schema().await?.list_functions(&self.display).await?,
            Command::Set(setting) => self.set(&setting).await?,
            Command::Help => print(help(stdout_width()))?,
            Command::Quit => return Ok(ControlFlow::Break(())),
        }
        Ok(ControlFlow::Continue(()))
    }

    async fn query(&self, call: &Call<'_>) -> Result<(), Stop> {
        let (database, locate) = (self.selected()?, |error| call.locate(error));
        let (inputs, read) = (call.inputs(), self.read(self.view));
        let mut results =
            self.client.query(database, call.query.text, &inputs, &read).await.map_err(locate)?;
        let mut output = self.display.rows(results.header().clone());
        while let Some(row) = results.next().await.map_err(locate)? {
            output.push(row)?;
            // Lets Ctrl-C through even if the next rows have always arrived already.
            tokio::task::coop::consume_budget().await;
        }
        Ok(output.finish()?)
    }

    async fn watch(&mut self, call: &Call<'_>, statement: &Statement) -> Result<Infallible, Stop> {
        let printer = self.display.changes()?;
        let session = self.client.live(self.selected()?, watch::options(self.read(self.view), None));
        let subscription = session.subscribe(call.query.text, &call.inputs());
        self.is_watching = true;
        let ended = watch::run(subscription, printer, |error| statement.failure(call.locate(error))).await;
        self.is_watching = false;
        ended.map_err(Stop::Located)
    }

    async fn explain(&self, call: &Call<'_>, mode: ExplainMode) -> Result<(), Stop> {
        let (database, read) = (self.selected()?, self.read(self.view));
        let (query, inputs) = (call.query.text, call.inputs());
        let plan = match mode {
            ExplainMode::Watch => {
                self.client.explain_subscription(database, &Subject::query(query, &inputs), &read).await
            }
            _ => self.client.explain(database, query, &inputs, &read, mode == ExplainMode::Analyze).await,
        };
        Ok(print(wrapped(&plan.map_err(|error| call.locate(error))?.text, stdout_width(), 2))?)
    }

    async fn pull(&self, pattern: Source<'_>, entity: Source<'_>) -> Result<(), Stop> {
        let (database, read) = (self.selected()?, self.read(self.view));
        let values = self.client.pull(database, pattern.text, &[entity.text.to_owned()], &read).await;
        let values = values.map_err(|error| match error.code() {
            Code::NotAnEntity | Code::NotAKeyword | Code::InvalidLookupRef | Code::LookupRefAttrNotUnique => {
                entity.locate(error)
            }
            _ => pattern.locate(error),
        })?;
        Ok(self.display.entity(values.into_iter().next().unwrap_or_else(Edn::nil))?)
    }

    async fn transact(&mut self, transactions: &[Source<'_>]) -> Result<(), Stop> {
        if self.view.as_of.is_some() {
            let error = Error::new(
                Code::InvalidArgument,
                "cannot commit a transaction while reading a past state of the database",
            );
            return Err(error.hint(r"return to the present with \as-of").into());
        }
        let database = self.selected()?.to_owned();
        for data in transactions {
            let id = *self.in_flight.insert(TxId::random());
            let report = self.client.transact_as(&database, data.text, id, self.timeout).await;
            self.in_flight = None;
            self.display.report(&report.map_err(|error| data.locate(error))?)?;
        }
        Ok(())
    }

    async fn databases(&self) -> Result<(), Stop> {
        let all = from_group_or_peers(self.client.list_databases(), self.client.databases_of_peers()).await?;
        let row = |database: v1::DatabaseInfo| vec![Edn::string(database.name), Edn::long(database.t as i64)];
        Ok(self.display.table(&["database", "t"], all.into_iter().map(row))?)
    }

    /// The schema as of the session's view. Under `since` or `history` it would be incomplete or ambiguous.
    async fn schema(&self) -> Result<Schema<'_>, Error> {
        let read = self.read(v1::View { as_of: self.view.as_of, ..v1::View::default() });
        Ok(Schema { client: &self.client, database: self.selected()?, read })
    }

    async fn set(&mut self, setting: &Setting) -> Result<(), Error> {
        if let (Setting::AsOf(Some(point)), Some(database)) = (setting, self.database()) {
            self.check(database, Some(*point)).await?;
        }
        match *setting {
            Setting::AsOf(point) => self.view.as_of = point,
            Setting::Since(point) => self.view.since = point,
            Setting::History(on) => self.view.history = on.unwrap_or(!self.view.history),
            Setting::Timing(Some(on)) => self.timing = on,
            Setting::Timing(None) => {
                self.timing = !self.timing;
                note(if self.timing { "Timing is on." } else { "Timing is off." });
            }
            Setting::Format(format) => self.display = Display::new(Some(format)),
            Setting::Timeout(timeout) => self.timeout = timeout,
        }
        Ok(())
    }

    fn selected(&self) -> Result<&str, Error> {
        self.database().ok_or_else(|| {
            Error::new(Code::InvalidArgument, "no database is selected")
                .hint(r"list the databases with \l and connect to one with \c NAME")
        })
    }

    fn read(&self, view: v1::View) -> Read {
        let timeout_ms = u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX);
        Read {
            view,
            options: v1::StreamOptions { timeout_ms, ..v1::StreamOptions::default() },
            ..Read::default()
        }
    }
}

fn point_text(point: v1::TimePoint) -> String {
    match point.point {
        Some(Point::TOrTx(t)) => t.to_string(),
        Some(Point::InstantMs(millis)) => annals_formats::instant_text(millis).replace(".000Z", "Z"),
        None => String::new(),
    }
}
