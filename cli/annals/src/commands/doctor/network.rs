//! Checks the other processes: name resolution, reachability, round-trip time, clock skew, and the
//! problems that they report.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime};

use annals_edn::{Code, Error, Kind};
use annals_transactor::MovedMember;
use annals_transport::{Channel, ConnectOptions, TlsIdentity, connect};
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::{from_status, v1};
use futures_util::future::join_all;

use super::examined::ExaminedProcess;
use super::{Finding, human_duration};

/// The timeout of one request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of one DNS lookup. A resolver turns to its second server after five seconds.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(12);
const SLOW_LOOKUP: Duration = Duration::from_secs(1);
/// The maximum clock skew, including the one-second resolution of the `date` header.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(2);
const DIVERGED_HINT: &str = "see AnnalsDiverged in docs/runbooks.md";

pub async fn check(examined: &ExaminedProcess, identity: &TlsIdentity, findings: &mut Vec<Finding>) {
    for MovedMember { number, recorded, configured } in &examined.moved {
        findings.push(Finding::warning(
            "address",
            format!("the cluster knows node {number} at {recorded}, but `members` lists it at {configured}"),
            "correct `members`; if the cluster has moved, stop each member and run 'annals cluster relocate --config FILE --yes'",
        ));
    }
    for address in &examined.others {
        let hint = "check the address and the DNS configuration of this host";
        let unresolved =
            |why: &str| Finding::failure("address", format!("{address} does not resolve: {why}"), hint);
        let begun = Instant::now();
        match tokio::time::timeout(LOOKUP_TIMEOUT, tokio::net::lookup_host(address)).await {
            Ok(Ok(_)) => {
                if begun.elapsed() > SLOW_LOOKUP {
                    let message = format!("{address} takes {} to resolve", human_duration(begun.elapsed()));
                    findings.push(Finding::warning(
                        "address",
                        message,
                        "check the name servers of this host",
                    ));
                }
                check_connection(examined, identity, address, findings).await;
            }
            Ok(Err(error)) => findings.push(unresolved(&error.to_string())),
            Err(_) => findings.push(unresolved("timed out")),
        }
    }
    check_conditions(examined, identity, findings).await;
}

/// Reports the conditions of all servers that respond, or that a responding transactor knows.
async fn check_conditions(examined: &ExaminedProcess, identity: &TlsIdentity, findings: &mut Vec<Finding>) {
    let request = async |address: &String| {
        let channel = connect(address, identity, &ConnectOptions::client()).ok()?;
        request_status(examined, channel, true).await.ok().map(|(status, _)| status)
    };
    let responses = join_all(examined.others.iter().chain(&examined.address).map(request)).await;
    let mut seen = BTreeSet::new();
    for process in
        responses.into_iter().flatten().flat_map(|status| status.members.into_iter().chain(status.peers))
    {
        let kind = if process.role() == v1::ProcessRole::Peer { "peer server" } else { "node" };
        for condition in process.conditions {
            if seen.insert((kind, process.id.clone(), condition.name.clone())) {
                let state = if condition.blocks_readiness { " is not ready" } else { "" };
                let message =
                    format!("{kind} {}{state} ({}): {}", process.id, condition.name, condition.message);
                findings.push(match condition.name.as_str() {
                    "diverged" if condition.blocks_readiness => {
                        Finding::failure("health", message, DIVERGED_HINT)
                    }
                    "diverged" => Finding::warning("health", message, DIVERGED_HINT),
                    "store_conflict" => {
                        Finding::warning("health", message, "see AnnalsStoreConflict in docs/runbooks.md")
                    }
                    "group" | "service" => {
                        Finding::warning("health", message, "see AnnalsNotReady in docs/runbooks.md")
                    }
                    _ => Finding::warning("health", message, "see AnnalsDegraded in docs/runbooks.md"),
                });
            }
        }
    }
}

async fn check_connection(
    examined: &ExaminedProcess,
    identity: &TlsIdentity,
    address: &str,
    findings: &mut Vec<Finding>,
) {
    let channel = match connect(address, identity, &ConnectOptions::client()) {
        Ok(channel) => channel,
        Err(error) => {
            return findings.push(Finding::failure(
                "address",
                error.message(),
                "specify the address as HOST:PORT",
            ));
        }
    };
    // The first call opens the connection; the second is timed.
    let result = match probe(examined, channel.clone()).await {
        Ok(_) => probe(examined, channel).await,
        failed => failed,
    };
    let (took, date) = match result {
        Ok(response) => response,
        Err(error) => {
            let why = error.message();
            let message = if why.contains(address) { why.to_owned() } else { format!("{address}: {why}") };
            let hint = "start that process, or open its port to this host; members of a new cluster can be started later";
            return findings.push(match error.kind() == Kind::Forbidden && identity.facts().is_none() {
                true => Finding::failure(
                    "credential",
                    message,
                    "check the CA and the key; 'annals access whoami' shows its grants",
                ),
                false => Finding::warning("reach", message, hint),
            });
        }
    };
    let message = format!("{address} responds in {}", human_duration(took));
    findings.push(match took > examined.round_trip {
        true => Finding::warning(
            "reach",
            message,
            "increase the [raft] timeouts for this round-trip time, or move the processes closer together",
        ),
        false => Finding::ok("reach", message),
    });
    findings.extend(date.map(|theirs| clock(address, theirs, took)));
}

/// Returns the round-trip time to a server, and the time on its clock.
async fn probe(
    examined: &ExaminedProcess,
    channel: Channel,
) -> Result<(Duration, Option<SystemTime>), Error> {
    let begun = Instant::now();
    let (_, date) = request_status(examined, channel, false).await?;
    Ok((begun.elapsed(), date))
}

/// Returns the status that a server reports, and the time on its clock.
async fn request_status(
    examined: &ExaminedProcess,
    channel: Channel,
    whole_group: bool,
) -> Result<(v1::StatusResponse, Option<SystemTime>), Error> {
    let message = v1::StatusRequest { whole_group, detail: v1::StatusDetail::NoDatabases.into() };
    let mut client = AdminServiceClient::new(channel);
    let request = examined.bearer.as_ref().map(|bearer| bearer.request(message)).transpose()?;
    let call = async {
        match request {
            Some(request) => client.status(request).await,
            None => client.status(message).await,
        }
    };
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, call).await;
    let response = response.map_err(|_| Error::new(Code::DeadlineExceeded, "timed out"))?;
    let response = response.map_err(|status| from_status(&status))?;
    let date = response.metadata().get("date").and_then(|date| date.to_str().ok());
    let date = date.and_then(|date| httpdate::parse_http_date(date).ok());
    Ok((response.into_inner(), date))
}

/// The server has read its clock at some time during a request that `took` this long.
fn clock(address: &str, theirs: SystemTime, took: Duration) -> Finding {
    let ours = SystemTime::now();
    let skew = ours.duration_since(theirs).unwrap_or_else(|error| error.duration()).saturating_sub(took);
    match skew > MAX_CLOCK_SKEW {
        true => Finding::failure(
            "clock",
            format!("the clocks of this host and {address} differ by {}", human_duration(skew)),
            "synchronize the clocks with NTP (chrony, systemd-timesyncd); certificate validation and transaction timestamps depend on them",
        ),
        false => Finding::ok("clock", format!("in sync with {address}")),
    }
}
