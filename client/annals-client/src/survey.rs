//! Cluster status: databases, members and peers.
//!
//! The transactors are authoritative. If none of them responds, the peer servers can still report the databases that
//! they follow. Each peer server knows only its own state, so all of them are queried.

use std::time::{Duration, Instant};

use annals_edn::{Code, Error};
use annals_transport::Channel;
use annals_transport::client::LINEARIZABLE;
use annals_wire::lag::knowledge;
use annals_wire::v1::access_service_client::AccessServiceClient;
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::{fill_lag, v1};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response};

use crate::Result;
use crate::client::{Client, DEFAULT_TIMEOUT, MAX_REPORT_BYTES, databases, retry_each};
use crate::pool::{Pool, is_transient};
use crate::read_level::ReadLevel;

/// How long to wait for one process before trying the next, so that a hung process does not hide the others.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout of a status request to the transactors.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
/// How long to wait for one transactor that must first catch up with the leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

impl Client {
    /// Lists the databases, sorted by name. A transactor catches up first only at the default read level, and a peer
    /// server always.
    ///
    /// # Errors
    /// `UNREACHABLE`.
    pub async fn list_databases(&self) -> Result<Vec<v1::DatabaseInfo>> {
        list_from(self.shared.catalog(), self.level).await
    }

    /// Lists the databases with every transaction that was acknowledged before the call. Returns `None` if the
    /// transactor is of a release that cannot guarantee that.
    ///
    /// # Errors
    /// `UNREACHABLE`, also without a majority of the transactors.
    pub async fn committed_databases(&self) -> Result<Option<v1::ListDatabasesResponse>> {
        let list = |channel, request| async move {
            databases(channel).list_databases(linearizable(request)).await.map(if_confirmed)
        };
        let (pool, request) = (&self.shared.transactors, v1::ListDatabasesRequest {});
        retry_each(pool, STATUS_TIMEOUT, CATCH_UP_TIMEOUT, &request, list).await
    }

    /// Like [`Client::committed_databases`], for one database.
    ///
    /// # Errors
    /// The same, and `DB_NOT_FOUND`.
    pub async fn committed_database(&self, name: &str) -> Result<Option<v1::DatabaseInfo>> {
        let basis = |channel, request| async move {
            databases(channel).basis(linearizable(request)).await.map(if_confirmed)
        };
        let (pool, request) = (&self.shared.transactors, v1::BasisRequest { database: name.to_owned() });
        Ok(retry_each(pool, STATUS_TIMEOUT, CATCH_UP_TIMEOUT, &request, basis)
            .await?
            .and_then(|it| it.database))
    }

    /// Returns the status of the group's members and peers.
    ///
    /// # Errors
    /// `UNREACHABLE`.
    pub async fn status(&self) -> Result<v1::StatusResponse> {
        let (status, channel) = self.best_status(v1::StatusDetail::FewDatabases).await?;
        if !status.databases_omitted {
            return Ok(status);
        }
        // Only one transactor collects the databases of all processes.
        let pool = &self.shared.transactors;
        let request =
            pool.authorized(Request::new(v1::StatusRequest { whole_group: true, ..Default::default() }))?;
        let mut client = admin(channel);
        match tokio::time::timeout(DEFAULT_TIMEOUT, client.status(request)).await {
            Ok(answer) => answer.map(Response::into_inner).map_err(|status| pool.error_of(&status)),
            Err(_) => {
                Err(Error::new(Code::DeadlineExceeded, "timed out waiting for the status of all databases"))
            }
        }
    }

    /// Like [`Client::status`], but omits the databases as `detail` specifies.
    ///
    /// # Errors
    /// `UNREACHABLE`.
    pub async fn status_with(&self, detail: v1::StatusDetail) -> Result<v1::StatusResponse> {
        match detail {
            v1::StatusDetail::Unspecified => self.status().await,
            detail => Ok(self.best_status(detail).await?.0),
        }
    }

    /// The status from the transactor that knows the most, and the connection to it.
    async fn best_status(&self, detail: v1::StatusDetail) -> Result<(v1::StatusResponse, Channel)> {
        let pool = &self.shared.transactors;
        let request = v1::StatusRequest { whole_group: true, detail: detail.into() };
        let ask = |channel: Channel, head: Request<()>| async move {
            let answer = admin(channel.clone()).status(head.map(|()| request)).await;
            answer.map(|answer| answer.map(|status| (status, channel)))
        };
        if let Ok(answers) = pool.ask_all(2 * ATTEMPT_TIMEOUT, ask).await
            && let Some(best) = answers
                .into_iter()
                .filter_map(|(_, answer)| answer)
                .max_by_key(|(status, _)| knowledge(status))
        {
            return Ok(best);
        }
        retry_each(pool, STATUS_TIMEOUT, ATTEMPT_TIMEOUT, &(), ask).await
    }

    /// Lists the databases that the peer servers follow, sorted by name. Each entry comes from the most up-to-date peer
    /// server. At the default read level, that includes every acknowledged change.
    ///
    /// # Errors
    /// `UNREACHABLE` if no peer server responds, or at that level without a majority of the transactors.
    pub async fn databases_of_peers(&self) -> Result<Vec<v1::DatabaseInfo>> {
        let may_be_stale = self.level != ReadLevel::Linearizable;
        let ask = |channel, head: Request<()>| async move {
            let mut request = head.map(|()| v1::ListDatabasesRequest {});
            if may_be_stale {
                request.metadata_mut().insert(LINEARIZABLE, MetadataValue::from_static("false"));
            }
            databases(channel).list_databases(request).await
        };
        let (pool, started) = (&self.shared.peers, Instant::now());
        let answers = match pool.ask_all(ATTEMPT_TIMEOUT, ask).await {
            // A server takes longer if it must open the databases of a store.
            Err(_) if started.elapsed() >= ATTEMPT_TIMEOUT && is_alive(pool).await => {
                return list_from(pool, self.level).await;
            }
            answers => answers?,
        };
        let mut found: Vec<_> = answers
            .into_iter()
            .filter_map(|(_, answer)| answer)
            .flat_map(|answer| answer.databases)
            .collect();
        found.sort_by(|a, b| a.name.cmp(&b.name).then(b.t.cmp(&a.t)));
        found.dedup_by(|next, first| next.name == first.name);
        Ok(found)
    }

    /// Returns the status that each peer server reports for itself. Peer servers that do not respond, and all
    /// transactors, are listed as unreachable.
    ///
    /// # Errors
    /// `UNREACHABLE` if no peer server responds.
    pub async fn status_of_peers(&self) -> Result<v1::StatusResponse> {
        let ask = |channel, head: Request<()>| async move {
            let request = head.map(|()| v1::StatusRequest::default());
            admin(channel).status(request).await
        };
        let mut whole = v1::StatusResponse {
            members: unreachable(&self.shared.transactors, v1::ProcessRole::Unspecified),
            ..v1::StatusResponse::default()
        };
        for (endpoint, answer) in self.shared.peers.ask_all(ATTEMPT_TIMEOUT, ask).await? {
            let Some(answer) = answer else {
                whole.peers.push(silent(endpoint, v1::ProcessRole::Peer));
                continue;
            };
            if answer.term >= whole.term {
                let (cluster_id, term, leader_id) = (answer.cluster_id, answer.term, answer.leader_id);
                let cluster_version = answer.cluster_version;
                whole = v1::StatusResponse { cluster_id, term, leader_id, cluster_version, ..whole };
            }
            whole.peers.extend(answer.peers);
        }
        fill_lag(&mut whole);
        Ok(whole)
    }
}

async fn list_from(pool: &Pool, level: ReadLevel) -> Result<Vec<v1::DatabaseInfo>> {
    let list = |channel, request| async move {
        let request = if matches!(level, ReadLevel::Linearizable) { linearizable(request) } else { request };
        databases(channel).list_databases(request).await
    };
    Ok(retry_each(pool, DEFAULT_TIMEOUT, ATTEMPT_TIMEOUT, &v1::ListDatabasesRequest {}, list)
        .await?
        .databases)
}

/// Whether any server of `pool` responds to a trivial call, even with an error.
async fn is_alive(pool: &Pool) -> bool {
    let ask = |channel, head: Request<()>| async move {
        match AccessServiceClient::new(channel).who_am_i(head.map(|()| v1::WhoAmIRequest::default())).await {
            Err(status) if is_transient(&status) => Err(status),
            _ => Ok(Response::new(())),
        }
    };
    pool.ask_all(ATTEMPT_TIMEOUT, ask).await.is_ok()
}

fn admin(channel: Channel) -> AdminServiceClient<Channel> {
    AdminServiceClient::new(channel).max_decoding_message_size(MAX_REPORT_BYTES)
}

fn unreachable(pool: &Pool, role: v1::ProcessRole) -> Vec<v1::ProcessStatus> {
    pool.endpoints().iter().map(|endpoint| silent(endpoint.clone(), role)).collect()
}

fn silent(endpoint: String, role: v1::ProcessRole) -> v1::ProcessStatus {
    v1::ProcessStatus { endpoint, role: role.into(), ..v1::ProcessStatus::default() }
}

fn linearizable<T>(mut request: Request<T>) -> Request<T> {
    request.metadata_mut().insert(LINEARIZABLE, MetadataValue::from_static("true"));
    request
}

fn if_confirmed<T>(response: Response<T>) -> Response<Option<T>> {
    let is_confirmed = response.metadata().contains_key(LINEARIZABLE);
    response.map(|message| is_confirmed.then_some(message))
}
