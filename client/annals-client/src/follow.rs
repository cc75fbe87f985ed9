//! Follows the log: every transaction once and in order, also across the failure of a peer server.

use std::collections::VecDeque;

use annals_edn::{Code, Edn, Error};
use annals_wire::v1;
use tonic::Status;

use crate::Result;
use crate::client::{Client, ROW_FORMAT, Read, live_service};
use crate::read_level::parse_token;
use crate::reconnect::{Reconnector, Responses, first_response, next_response};
use crate::results::rows_of;
use crate::session_basis::position;

/// A committed transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The transaction's number.
    pub t: u64,
    /// What a consumer stores in order to continue with [`Client::follow_from`]. It is also a read token.
    pub position: String,
    /// The datoms that the caller can read, as `[e a v tx added]`.
    pub datoms: Vec<Edn>,
}

impl Transaction {
    /// True if a row-level policy keeps the stream from describing all that has changed for the caller. A consumer that
    /// keeps a copy must then read it again. The last datom of such a transaction has the attribute `:annals/resync`.
    #[must_use]
    pub fn needs_resync(&self) -> bool {
        self.datoms.last().and_then(|datom| datom.as_vector()?.get(1)) == Some(&Edn::keyword("annals/resync"))
    }
}

/// An endless stream of transactions. Dropping it ends the call.
pub struct Follow {
    client: Client,
    reconnector: Reconnector,
    /// The request that resumes after the last complete transaction.
    request: v1::FollowRequest,
    /// The open call, or the status that ended the last one.
    call: Result<Responses<v1::FollowResponse>, Option<Status>>,
    /// The last one is incomplete if its t is greater than `request.after_t`.
    received: VecDeque<Transaction>,
}

impl Client {
    /// Streams the transactions after `after_t`, or after the current basis, and then waits for new ones. Of `read`,
    /// only the filters can be used. A t does not show whether the database has been restored since, so a consumer
    /// resumes with [`Client::follow_from`].
    ///
    /// # Errors
    /// As [`Follow::next`].
    pub async fn follow(&self, database: &str, after_t: Option<u64>, read: &Read) -> Result<Follow> {
        let seen = self.required.as_deref().filter(|_| after_t.is_some());
        self.open_follow(database, after_t, seen.cloned(), read).await
    }

    /// Like [`Client::follow`], after a [`Transaction::position`], a [`Db::position`](crate::Db::position) or a read
    /// token.
    ///
    /// # Errors
    /// As [`Follow::next`]; `INVALID_ARGUMENT` if the position is malformed.
    pub async fn follow_from(&self, database: &str, position: &str, read: &Read) -> Result<Follow> {
        let seen = parse_token(position)?;
        self.open_follow(database, Some(seen.t), Some(seen), read).await
    }

    async fn open_follow(
        &self,
        database: &str,
        after_t: Option<u64>,
        seen: Option<v1::Position>,
        read: &Read,
    ) -> Result<Follow> {
        let mut follow = Follow {
            client: self.clone(),
            reconnector: Reconnector::new(self.clone()),
            request: v1::FollowRequest {
                database: Some(self.value(database, read)),
                after_t,
                seen,
                row_format: ROW_FORMAT,
            },
            call: Err(None),
            received: VecDeque::new(),
        };
        follow.receive().await?;
        Ok(follow)
    }
}

impl Follow {
    /// Waits for the next transaction that has a datom that the caller can read. It reconnects for as long as it takes.
    /// Cancelling the future loses no transaction.
    ///
    /// # Errors
    /// An error that retrying cannot fix, such as `DB_NOT_FOUND` or `ROLE_MISSING`. `DIVERGED` means that a restore
    /// has lost the consumer's last transaction: it must read the database again, and follow from there.
    pub async fn next(&mut self) -> Result<Transaction> {
        loop {
            let through_t = self.request.after_t;
            if let Some(transaction) = self.received.pop_front_if(|first| Some(first.t) <= through_t) {
                return Ok(transaction);
            }
            self.receive().await?;
        }
    }

    /// Processes one response or the end of the call. No complete transaction is waiting in `received`.
    async fn receive(&mut self) -> Result<()> {
        match &mut self.call {
            Ok(responses) => match next_response(responses).await {
                Ok(response) => return self.accept(response),
                Err(status) => self.call = Err(Some(status)),
            },
            Err(broken) => {
                self.received.clear();
                let request = &self.request;
                let opened = self.reconnector.open(broken.take(), |link, head| {
                    let (request, mut service) =
                        (head.map(|()| request.clone()), live_service(link.channel()));
                    first_response(link, async move { service.follow(request).await })
                });
                let (response, responses) = opened.await?;
                self.call = Ok(responses);
                self.accept(response)?;
            }
        }
        Ok(())
    }

    fn accept(&mut self, response: v1::FollowResponse) -> Result<()> {
        // A server of 0.3.0 sends no marks.
        let (mut marks, mut previous_t) = (response.marks.iter().copied(), None);
        for mut row in response.datoms.as_ref().map(rows_of).transpose()?.unwrap_or_default() {
            let t = row.first().and_then(Edn::as_long).map(i64::cast_unsigned);
            let t = t.ok_or_else(|| Error::new(Code::Internal, "a datom of the log has no t"))?;
            let mark = if previous_t.replace(t) == Some(t) { None } else { marks.next() };
            row.remove(0);
            match self.received.back_mut() {
                Some(last) if last.t == t => last.datoms.push(Edn::vector(row)),
                _ => {
                    let position = position(&response.incarnation, t, mark.unwrap_or(0)).to_string();
                    self.received.push_back(Transaction { t, position, datoms: vec![Edn::vector(row)] });
                }
            }
        }
        let database = self.request.database.get_or_insert_default();
        let through = position(&response.incarnation, response.through_t, response.mark);
        if Some(through.t) > self.request.after_t {
            self.client.shared.basis.record(&database.name, through.clone(), None);
        }
        if Some(through.t) >= self.request.after_t {
            (self.request.after_t, self.request.seen) = (Some(through.t), Some(through));
        }
        if !response.incarnation.is_empty() {
            database.incarnation = response.incarnation;
        }
        Ok(())
    }
}
