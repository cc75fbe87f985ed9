//! Serializable transactions: functions of the application that read, decide and write (docs/transactions.md).

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use annals_transport::Backoff;
use annals_wire::v1;
use annals_wire::v1::transaction_data::Data;

use crate::client::{Client, DEFAULT_TIMEOUT, Read, TransactionRead};
use crate::inner_commits::InnerCommits;
use crate::transact::has_dropped_state;
use crate::{Code, Edn, Error, Report, Result, TxId, Walk};

/// The delays between the attempts of one transaction.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(32)).with_jitter();

/// One attempt of a transaction. Its reads see one snapshot and its earlier writes, and run one at a time. After a read
/// has failed, all later calls and the commit fail with the same error.
#[derive(Clone)]
pub struct Tx {
    attempt: Arc<Attempt>,
    read: Read,
}

/// The outcome of [`Client::run_transaction`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Committed<T> {
    /// What the function returned in its last attempt.
    pub value: T,
    /// The report, which has the final ids of new entities. `None` if the function wrote nothing.
    pub report: Option<Report>,
}

struct Attempt {
    client: Client,
    database: String,
    /// The error of a failed read, or of an attempt that has ended, replaces the state.
    state: Mutex<Result<v1::TransactionState>>,
    /// Held during a read, because each needs the token of the previous one.
    turn: tokio::sync::Mutex<()>,
}

impl Client {
    /// Runs `function`, and commits its writes if nothing that it has read has changed. Otherwise it runs the function
    /// again, for up to 60 s, so the function should have no other effects.
    ///
    /// # Errors
    /// The error of the function, a read or the commit; the last `TX_CONFLICT` if the time is up; `NESTED_COMMIT` if
    /// the conflict is with a commit that the function has made, in its own task, through a client.
    pub async fn run_transaction<T, E, F>(
        &self,
        database: &str,
        function: impl FnMut(Tx) -> F,
    ) -> Result<Committed<T>, E>
    where
        E: From<Error>,
        F: Future<Output = Result<T, E>>,
    {
        self.run_transaction_within(database, DEFAULT_TIMEOUT, function).await
    }

    /// Like [`Client::run_transaction`], but no attempt starts later than `timeout` after the first.
    ///
    /// # Errors
    /// As [`Client::run_transaction`].
    pub async fn run_transaction_within<T, E, F>(
        &self,
        database: &str,
        timeout: Duration,
        mut function: impl FnMut(Tx) -> F,
    ) -> Result<Committed<T>, E>
    where
        E: From<Error>,
        F: Future<Output = Result<T, E>>,
    {
        let (started, mut backoff, mut has_warned) = (Instant::now(), BACKOFF, false);
        let is_conflict = |error: &Error| error.code() == Code::TransactionConflict;
        loop {
            let (state, turn) = (Mutex::new(Ok(Default::default())), Default::default());
            let attempt =
                Arc::new(Attempt { client: self.clone(), database: database.to_owned(), state, turn });
            // Boxed, because each future that wraps it would hold another copy.
            let run = Box::pin(function(Tx { attempt: attempt.clone(), read: Read::default() }));
            let (result, inner) = InnerCommits::of(run).await;
            if !inner.is_empty() && !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(
                    database,
                    "the function of run_transaction has committed a transaction of its own, which a retry repeats; write through its Tx"
                );
            }
            let state = std::mem::replace(&mut *attempt.state(), Err(ended()));
            let error = match (result, state) {
                (_, Err(error)) if is_conflict(&error) => error,
                (Err(error), _) => return Err(error),
                (Ok(value), state) => match self.commit_state(database, state?).await {
                    Ok(report) => return Ok(Committed { value, report }),
                    Err(error) => error,
                },
            };
            let seen = self.shared.basis.of(database).filter(|_| is_conflict(&error));
            let error = seen.and_then(|seen| inner.as_cause(&error, &seen)).unwrap_or(error);
            let pause = backoff.pause();
            if !is_conflict(&error) || started.elapsed() + pause >= timeout {
                return Err(error.into());
            }
            tokio::time::sleep(pause).await;
        }
    }

    async fn commit_state(&self, database: &str, state: v1::TransactionState) -> Result<Option<Report>> {
        if state.writes.is_empty() {
            return Ok(None);
        }
        let data = Some(v1::TransactionData { data: Some(Data::Transaction(state)) });
        let request = v1::TransactRequest { data, ..Default::default() };
        match self.commit(database, request, TxId::random(), DEFAULT_TIMEOUT).await {
            Err(error) if has_dropped_state(&error) => Err(unsupported()),
            report => report.map(Some),
        }
    }
}

impl Tx {
    /// Adds a write, an EDN vector of forms. It is sent with later reads and the commit, which report its errors.
    ///
    /// # Errors
    /// If a read has failed, or the attempt has ended.
    pub fn transact(&self, tx_data: &str) -> Result<()> {
        let write = v1::TransactionData { data: Some(Data::Edn(tx_data.to_owned())) };
        self.attempt.update(|state| state.writes.push(write))
    }

    /// The same transaction, read with the view, filters and options of `read`.
    #[must_use]
    pub fn reading(&self, read: Read) -> Tx {
        Tx { attempt: self.attempt.clone(), read }
    }

    /// As [`Db::query`](crate::Db::query).
    ///
    /// # Errors
    /// As [`Client::query`]; the error of a write; `TX_CONFLICT`; `UNSUPPORTED` from a server of an earlier release.
    pub async fn query(&self, query: &str, args: &[Edn]) -> Result<Edn> {
        self.run(|client, name| async move {
            client.query(name, query, &texts(args), &self.read).await?.answer().await
        })
        .await
    }

    /// As [`Db::pull`](crate::Db::pull).
    ///
    /// # Errors
    /// As [`Tx::query`].
    pub async fn pull(&self, pattern: &str, entity: &Edn) -> Result<Edn> {
        self.run(|client, name| async move {
            only(client.pull(name, pattern, &[entity.to_string()], &self.read).await?)
        })
        .await
    }

    /// All attributes of an entity, or nil if it does not exist.
    ///
    /// # Errors
    /// As [`Tx::query`].
    pub async fn entity(&self, entity: &Edn) -> Result<Edn> {
        self.run(|client, name| async move { client.existing_entity(name, entity, &self.read).await }).await
    }

    /// The whole result of [`Client::datoms`].
    ///
    /// # Errors
    /// As [`Tx::query`].
    pub async fn datoms(
        &self,
        index: v1::IndexKind,
        mode: v1::DatomsMode,
        components: &[Edn],
    ) -> Result<Edn> {
        self.run(|client, name| async move {
            client.datoms(name, index, mode, &texts(components), &self.read).await?.answer().await
        })
        .await
    }

    /// The whole result of [`Client::index_pull`].
    ///
    /// # Errors
    /// As [`Tx::query`].
    pub async fn index_pull(&self, walk: &Walk) -> Result<Edn> {
        self.run(
            |client, name| async move { client.index_pull(name, walk, &self.read).await?.answer().await },
        )
        .await
    }

    /// The whole result of [`Client::log`].
    ///
    /// # Errors
    /// As [`Tx::query`].
    pub async fn log(&self, from: Option<v1::TimePoint>, to: Option<v1::TimePoint>) -> Result<Edn> {
        self.run(|client, name| async move { client.log(name, from, to, &self.read).await?.answer().await })
            .await
    }

    /// The report of the writes so far. The ids of new entities are valid only within this attempt.
    ///
    /// # Errors
    /// As [`Tx::query`].
    pub async fn preview(&self) -> Result<Report> {
        only(self.run(|client, name| async move { client.speculate(name, &self.read).await }).await?.1)
    }

    /// Runs one read with a client that sends the current state, and takes over the token of its response.
    async fn run<'a, R, F: Future<Output = Result<R>>>(
        &'a self,
        read: impl FnOnce(Client, &'a str) -> F,
    ) -> Result<R> {
        let attempt = &*self.attempt;
        let writes = attempt.update(|state| state.writes.clone())?;
        let _turn = attempt.turn.lock().await;
        let state = v1::TransactionState { token: attempt.update(|state| state.token.clone())?, writes };
        let step = Arc::new(TransactionRead { state, next_token: OnceLock::new() });
        let client = Client { transaction: Some(step.clone()), ..attempt.client.clone() };
        let result = read(client, &attempt.database).await.and_then(|value| {
            let token = step.next_token.get().filter(|token| !token.is_empty()).ok_or_else(unsupported)?;
            attempt.update(|state| state.token = token.clone()).map(|()| value)
        });
        result.inspect_err(|error| *attempt.state() = Err(error.clone()))
    }
}

impl Attempt {
    fn state(&self) -> MutexGuard<'_, Result<v1::TransactionState>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update<R>(&self, change: impl FnOnce(&mut v1::TransactionState) -> R) -> Result<R> {
        self.state().as_mut().map(change).map_err(|error| error.clone())
    }
}

fn texts(values: &[Edn]) -> Vec<String> {
    values.iter().map(Edn::to_string).collect()
}

fn only<T>(mut values: Vec<T>) -> Result<T> {
    values.pop().ok_or_else(|| Error::new(Code::Internal, "the response does not include a value"))
}

fn ended() -> Error {
    Error::new(Code::InvalidArgument, "the transaction has ended")
        .hint("use a Tx only inside the function that received it")
}

fn unsupported() -> Error {
    Error::new(Code::Unsupported, "the server does not support serializable transactions")
        .hint("upgrade the servers")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An unoptimized build copies a future to the stack for each function that awaits it.
    #[test]
    fn the_futures_of_a_transaction_are_small() {
        fn size<'a, F>(_: impl Fn(&'a Client, &'a Tx) -> F) -> usize {
            size_of::<F>()
        }
        let sizes = [
            size(|client, _| client.transact("", "")),
            size(|_, tx| tx.query("", &[])),
            size(|client, _| client.run_transaction("", |tx| async move { tx.query("", &[]).await })),
        ];
        assert!(sizes.iter().all(|size| *size <= 8 << 10), "{sizes:?}");
    }
}
