//! Follows the log: every transaction once and in order, also across the failure of a peer server.

use std::collections::VecDeque;

use annals_edn::{Code, Edn, Error};
use annals_wire::v1;
use tonic::Status;

use crate::Result;
use crate::client::{Client, ROW_FORMAT, Read, live_service};
use crate::reconnect::{Reconnector, Responses, first_response, next_response};
use crate::results::rows_of;

/// A committed transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The transaction's number.
    pub t: u64,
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
    /// only the filters can be used.
    ///
    /// # Errors
    /// As [`Follow::next`].
    pub async fn follow(&self, database: &str, after_t: Option<u64>, read: &Read) -> Result<Follow> {
        let mut follow = Follow {
            client: self.clone(),
            reconnector: Reconnector::new(self.clone()),
            request: v1::FollowRequest {
                database: Some(self.value(database, read)),
                after_t,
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
    /// An error that retrying cannot fix, such as `DB_NOT_FOUND` or `ROLE_MISSING`.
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
        for mut row in response.datoms.as_ref().map(rows_of).transpose()?.unwrap_or_default() {
            let t = row.first().and_then(Edn::as_long).map(i64::cast_unsigned);
            let t = t.ok_or_else(|| Error::new(Code::Internal, "a datom of the log has no t"))?;
            row.remove(0);
            match self.received.back_mut() {
                Some(last) if last.t == t => last.datoms.push(Edn::vector(row)),
                _ => self.received.push_back(Transaction { t, datoms: vec![Edn::vector(row)] }),
            }
        }
        let database = self.request.database.get_or_insert_default();
        if Some(response.through_t) > self.request.after_t {
            self.client.shared.basis.record(&database.name, &response.incarnation, response.through_t);
            self.request.after_t = Some(response.through_t);
        }
        if !response.incarnation.is_empty() {
            database.incarnation = response.incarnation;
        }
        Ok(())
    }
}
