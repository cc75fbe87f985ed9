//! Access control: the caller's identity, keys, grants and revoked certificates. See docs/access.md.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use annals_transport::auth::keys;
use annals_wire::v1;
use annals_wire::v1::access_change::Change;
use annals_wire::v1::access_service_client::AccessServiceClient;
use tonic::transport::Channel;

use crate::Result;
use crate::client::{Client, DEFAULT_TIMEOUT, MESSAGE_BYTES, millis, retry};

/// The timeout of calls that read no database.
const TIMEOUT: Duration = Duration::from_secs(30);

impl Client {
    /// Describes this client's principal, its credential and its grants.
    ///
    /// # Errors
    /// `UNAUTHENTICATED`, `UNREACHABLE`.
    pub async fn who_am_i(&self) -> Result<v1::WhoAmIResponse> {
        let shared = &self.shared;
        let pool = if shared.peers.endpoints().is_empty() { &shared.transactors } else { &shared.peers };
        let call = |channel, request| async move { service(channel).who_am_i(request).await };
        retry(pool, TIMEOUT, &v1::WhoAmIRequest {}, call).await
    }

    /// Applies all of `changes` or none. Repeating them has no further effect.
    ///
    /// # Errors
    /// `ACCESS_EXISTS`, `INVALID_ARGUMENT`, `ROLE_MISSING`; `ACCESS_WIDENED` if they would lift a policy;
    /// `CLUSTER_VERSION` until an upgrade is finalized.
    pub async fn update_access(&self, changes: Vec<Change>) -> Result<v1::UpdateAccessResponse> {
        self.update_access_lifting(changes, &[]).await
    }

    /// Like [`Client::update_access`], but permits lifting the policies and conditions of the grants named in `lift`.
    ///
    /// # Errors
    /// As [`Client::update_access`].
    pub async fn update_access_lifting(
        &self,
        changes: Vec<Change>,
        lift: &[String],
    ) -> Result<v1::UpdateAccessResponse> {
        let changes = changes.into_iter().map(|change| v1::AccessChange { change: Some(change) }).collect();
        let request = v1::UpdateAccessRequest { changes, timeout_ms: millis(TIMEOUT), lift: lift.to_vec() };
        let call = |channel, request| async move { service(channel).update_access(request).await };
        retry(self.shared.catalog(), TIMEOUT, &request, call).await
    }

    /// Creates an access key that does not expire, together with `grant`, whose name and principal are set to
    /// `key:NAME`. A reader or a writer must list its databases, or `*`. Returns the key, which no server stores.
    ///
    /// # Errors
    /// As [`Client::update_access`].
    pub async fn create_access_key(&self, name: &str, grant: v1::Grant) -> Result<String> {
        let principal = format!("key:{name}");
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let (secret, key) = keys::generate(name, &principal, now.as_millis() as i64);
        let grant = v1::Grant { name: principal.clone(), principal, ..grant };
        self.update_access(vec![Change::CreateKey(key), Change::CreateGrant(grant)]).await?;
        Ok(secret)
    }

    /// Lists the keys, the grants and the revoked certificates.
    ///
    /// # Errors
    /// `ROLE_MISSING`, `UNREACHABLE`.
    pub async fn list_access(&self) -> Result<v1::AccessRules> {
        let call = |channel, request| async move { service(channel).list_access(request).await };
        let response = retry(self.shared.catalog(), TIMEOUT, &v1::ListAccessRequest {}, call).await?;
        Ok(response.rules.unwrap_or_default())
    }

    /// Explains what a principal can read and write in a database.
    ///
    /// # Errors
    /// `DB_NOT_FOUND`, `INVALID_ARGUMENT`, `ROLE_MISSING`.
    pub async fn check_access(&self, request: &v1::CheckAccessRequest) -> Result<v1::CheckAccessResponse> {
        let call = |channel, request| async move { service(channel).check_access(request).await };
        retry(&self.shared.peers, DEFAULT_TIMEOUT, request, call).await
    }
}

fn service(channel: Channel) -> AccessServiceClient<Channel> {
    AccessServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES)
}
