//! Checks the other processes: name resolution, reachability, round-trip time and clock skew.

use std::time::{Duration, Instant, SystemTime};

use annals_edn::{Code, Error, Kind};
use annals_transport::{Channel, ConnectOptions, TlsIdentity, connect};
use annals_wire::v1::admin_service_client::AdminServiceClient;
use annals_wire::{from_status, v1};

use super::examined::ExaminedProcess;
use super::{Finding, human_duration};

/// The timeout of one DNS lookup or request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum clock skew, including the one-second resolution of the `date` header.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(2);

pub async fn check(examined: &ExaminedProcess, identity: &TlsIdentity, findings: &mut Vec<Finding>) {
    for address in &examined.others {
        let hint = "check the address and the DNS configuration of this host";
        let unresolved =
            |why: &str| Finding::failure("address", format!("{address} does not resolve: {why}"), hint);
        match tokio::time::timeout(RESPONSE_TIMEOUT, tokio::net::lookup_host(address)).await {
            Ok(Ok(_)) => check_connection(examined, identity, address, findings).await,
            Ok(Err(error)) => findings.push(unresolved(&error.to_string())),
            Err(_) => findings.push(unresolved("timed out")),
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
    findings.extend(date.map(|theirs| clock(address, theirs)));
}

/// Requests the status of a server. Returns the round-trip time, and the time on its clock.
async fn probe(
    examined: &ExaminedProcess,
    channel: Channel,
) -> Result<(Duration, Option<SystemTime>), Error> {
    let message = v1::StatusRequest { whole_group: false, detail: v1::StatusDetail::NoDatabases.into() };
    let mut client = AdminServiceClient::new(channel);
    let request = examined.bearer.as_ref().map(|bearer| bearer.request(message)).transpose()?;
    let call = async {
        match request {
            Some(request) => client.status(request).await,
            None => client.status(message).await,
        }
    };
    let begun = Instant::now();
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, call).await;
    let response = response.map_err(|_| Error::new(Code::DeadlineExceeded, "timed out"))?;
    let response = response.map_err(|status| from_status(&status))?;
    let date = response.metadata().get("date").and_then(|date| date.to_str().ok());
    Ok((begun.elapsed(), date.and_then(|date| httpdate::parse_http_date(date).ok())))
}

fn clock(address: &str, theirs: SystemTime) -> Finding {
    let ours = SystemTime::now();
    let skew = ours.duration_since(theirs).unwrap_or_else(|error| error.duration());
    match skew > MAX_CLOCK_SKEW {
        true => Finding::failure(
            "clock",
            format!("the clocks of this host and {address} differ by {}", human_duration(skew)),
            "synchronize the clocks with NTP (chrony, systemd-timesyncd); certificate validation and transaction timestamps depend on them",
        ),
        false => Finding::ok("clock", format!("in sync with {address}")),
    }
}
