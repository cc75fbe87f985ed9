//! What a subscription watches, and the server's explanation of it.

use annals_edn::read_one;
use annals_wire::v1;
use annals_wire::v1::subscription;

use crate::Result;
use crate::client::{Client, Read, live_service, retry, timeout_of};
use crate::explain::Explanation;
use crate::session_basis::position;

/// A query, a pull or a scope, with its arguments.
#[derive(Clone, Debug)]
pub struct Subject(subscription::Subject);

impl Subject {
    /// The subject of [`Session::subscribe`](super::Session::subscribe).
    #[must_use]
    pub fn query(query: &str, args: &[String]) -> Subject {
        Subject(subscription::Subject::Query(v1::LiveQuery { query: query.to_owned(), inputs: inputs(args) }))
    }

    /// The subject of [`Session::subscribe_pull`](super::Session::subscribe_pull).
    #[must_use]
    pub fn pull(pattern: &str, entities: &[String]) -> Subject {
        let entity = |text: &String| v1::EntityRef { r#ref: Some(v1::entity_ref::Ref::Edn(text.clone())) };
        let entities = entities.iter().map(entity).collect();
        Subject(subscription::Subject::Pull(v1::LivePull { pattern: pattern.to_owned(), entities }))
    }

    /// The subject of [`Session::subscribe_scope`](super::Session::subscribe_scope).
    #[must_use]
    pub fn scope(query: &str, args: &[String], pattern: Option<&str>) -> Subject {
        let (query, pattern) = (query.to_owned(), pattern.unwrap_or_default().to_owned());
        Subject(subscription::Subject::Scope(v1::LiveScope { query, inputs: inputs(args), pattern }))
    }

    /// The protocol message that subscribes to this subject under `id`, without a resume token.
    #[must_use]
    pub fn message(&self, id: u64) -> v1::Subscription {
        v1::Subscription { id, subject: Some(self.0.clone()), ..v1::Subscription::default() }
    }
}

fn inputs(args: &[String]) -> Vec<v1::QueryInput> {
    args.iter()
        .map(|text| v1::QueryInput { input: Some(v1::query_input::Input::Edn(text.clone())) })
        .collect()
}

impl Client {
    /// Evaluates `subject` once, and reports its plan, what a subscription to it watches and what a change costs.
    ///
    /// # Errors
    /// As [`Client::query`].
    pub async fn explain_subscription(
        &self,
        database: &str,
        subject: &Subject,
        read: &Read,
    ) -> Result<Explanation> {
        let request = v1::ExplainSubscriptionRequest {
            database: Some(self.value(database, read)),
            subscription: Some(subject.message(0)),
        };
        let timeout = timeout_of(&read.options);
        let response = retry(&self.shared.peers, timeout, &request, |channel, request| async move {
            live_service(channel).explain_subscription(request).await
        })
        .await?;
        self.shared.basis.record(
            database,
            position(&response.incarnation, response.basis_t, response.mark),
            None,
        );
        let v1::ExplainSubscriptionResponse { text, data, basis_t, .. } = response;
        Ok(Explanation { text, data: read_one(&data)?, basis_t })
    }
}
