//! The certificate: that key, chain and time are right, and that it names whom it should.

use std::time::{Duration, SystemTime};

use annals_transport::TlsIdentity;
use annals_transport::identity::Principal;

use super::examined::ExaminedProcess;
use super::{Finding, human_duration};

/// Time to see to a new one.
const EXPIRY_WARNING: Duration = Duration::from_secs(14 * 86_400);

/// The identity, if others will take it.
pub fn check(examined: &ExaminedProcess, findings: &mut Vec<Finding>) -> Option<TlsIdentity> {
    let identity = match TlsIdentity::load(examined.tls.clone()) {
        Ok(identity) => identity,
        Err(error) => {
            let hint = "make certificate and key together, by the authority that 'ca' names: annals cert node, client";
            findings.push(Finding::failure("certificate", error.message(), hint));
            return None;
        }
    };
    let facts = identity.facts()?;
    let left = facts.remaining(SystemTime::now());
    let message = format!("key and authority fit it, and it ends in {}", human_duration(left));
    findings.push(match left < EXPIRY_WARNING {
        true => Finding::warning(
            "certificate",
            message,
            "replace the files; a running process takes them by itself",
        ),
        false => Finding::ok("certificate", message),
    });
    let own = identity.identity();
    let cluster = examined.cluster.as_deref().or(own.as_ref().map(|own| own.cluster.as_str()));
    let principal = Principal::new(cluster.unwrap_or_default(), &facts.uris, &facts.hosts);
    findings.push(named(examined, &principal));
    if let Some(address) = &examined.address {
        let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
        findings.push(match facts.is_for(host) {
            true => Finding::ok("host name", format!("the certificate is for {host}")),
            false => Finding::failure(
                "host name",
                format!("others reach this process at {host}, and the certificate is not for that name"),
                "make the certificate anew with that name: annals cert node NAME --host HOST",
            ),
        });
    }
    Some(identity)
}

fn named(examined: &ExaminedProcess, principal: &Principal) -> Finding {
    let Some(id) = &examined.id else {
        return match principal.role() {
            Some(role) => {
                Finding::ok("identity", format!("{} has the role {}", principal.name, role.as_str()))
            }
            None => Finding::failure(
                "identity",
                format!("{} has no role in any cluster", principal.name),
                "make a certificate with a role: annals cert client NAME --role reader",
            ),
        };
    };
    let is_named = |certified: &str| {
        let number = ["node-", "transactor-"].iter().find_map(|prefix| certified.strip_prefix(prefix));
        certified == id || number == Some(id)
    };
    match principal.node_ids().any(is_named) {
        true => Finding::ok("identity", format!("the certificate names node {id}")),
        false => Finding::failure(
            "identity",
            format!("the certificate is of {}, and not of node {id} in this cluster", principal.name),
            "compare cluster_id and the id of the configuration with those that the certificate was made for",
        ),
    }
}
