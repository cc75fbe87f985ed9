//! Checks the certificate: its key, chain, validity period, identity and host names.

use std::path::Path;
use std::time::{Duration, SystemTime};

use annals_server::auth::Principal;
use annals_transport::TlsIdentity;
use annals_transport::remaining_ca_validity;
use annals_transport::tls::certificate::Facts;

use super::examined::ExaminedProcess;
use super::{Finding, human_duration};

/// A certificate that expires within this time causes a warning.
const EXPIRY_WARNING: Duration = Duration::from_secs(14 * 86_400);

/// Adds the findings about the certificate, and returns the TLS identity if it can be loaded.
pub fn check(examined: &ExaminedProcess, findings: &mut Vec<Finding>) -> Option<TlsIdentity> {
    if examined.id.is_none() && examined.tls.cert.as_os_str().is_empty() {
        return without_certificate(examined, findings);
    }
    let identity = match TlsIdentity::load(examined.tls.clone()) {
        Ok(identity) => identity,
        Err(error) => {
            let hint = "issue a new certificate and key from the configured CA with 'annals cert node' or 'annals cert client'";
            findings.push(Finding::failure("certificate", error.message(), hint));
            return None;
        }
    };
    let facts = identity.facts()?;
    findings.push(expiry("certificate", "the key and the CA", &facts));
    findings.extend(ca_expiry(&examined.tls.ca, &examined.tls.cert));
    let own = identity.identity();
    let cluster = examined.cluster.as_deref().or(own.as_ref().map(|own| own.cluster.as_str()));
    let principal = Principal::new(cluster.unwrap_or_default(), &facts.uris, &facts.hosts);
    findings.push(named(examined, &principal));
    if let Some(address) = &examined.address {
        let host = address.rsplit_once(':').map_or(address.as_str(), |(host, _)| host);
        findings.push(match facts.is_for(host) {
            true => Finding::ok("host name", format!("the certificate is valid for {host}")),
            false => Finding::failure(
                "host name",
                format!("the certificate is not valid for {host}, the advertised host of this process"),
                "reissue the certificate for that host: annals cert node NAME --host HOST",
            ),
        });
    }
    Some(identity)
}

/// Checks the certificate of the web listener, if there is one.
pub fn check_web(examined: &ExaminedProcess) -> Option<Finding> {
    Some(match examined.web.tls().transpose()? {
        Ok(tls) => expiry("web certificate", "the key", &tls.facts()),
        Err(error) => Finding::failure(
            "web certificate",
            error.message(),
            "set web.cert to a current certificate and its intermediate ones, and web.key to its key",
        ),
    })
}

/// Reports a CA that expires soon.
fn ca_expiry(ca: &Path, cert: &Path) -> Option<Finding> {
    let left = remaining_ca_validity(ca, cert)?;
    let hint = "renew the CA, and copy its certificate to all servers and clients; 'annals cert node' renews the built-in one";
    match left {
        Duration::ZERO => Some(Finding::failure("CA", "the certificate of the CA has expired", hint)),
        _ if left < EXPIRY_WARNING => {
            Some(Finding::warning("CA", format!("expires in {}", human_duration(left)), hint))
        }
        _ => None,
    }
}

fn expiry(check: &'static str, matched: &str, facts: &Facts) -> Finding {
    let left = facts.remaining(SystemTime::now());
    let message = format!("matches {matched}, and expires in {}", human_duration(left));
    match left < EXPIRY_WARNING {
        true => Finding::warning(
            check,
            message,
            "renew the certificate; a running process reloads the files automatically",
        ),
        false => Finding::ok(check, message),
    }
}

/// Checks the CA of a client that has an access key, or no credential.
fn without_certificate(examined: &ExaminedProcess, findings: &mut Vec<Finding>) -> Option<TlsIdentity> {
    findings.push(match examined.bearer {
        Some(_) => Finding::ok("credential", "the profile has an access key"),
        None => Finding::warning(
            "credential",
            "the profile has no credential",
            "set access_key, or cert and key, unless the server runs with --no-auth",
        ),
    });
    let failure =
        |message: &str| Finding::failure("certificate", message, "set ca to the cluster's CA certificate");
    TlsIdentity::anonymous(&examined.tls.ca).map_err(|error| findings.push(failure(error.message()))).ok()
}

fn named(examined: &ExaminedProcess, principal: &Principal) -> Finding {
    let Some(id) = &examined.id else {
        return match principal.role() {
            Some(role) => {
                Finding::ok("identity", format!("{} has the role {}", principal.name, role.as_str()))
            }
            None if principal.name.contains("/client/") => {
                Finding::ok("identity", format!("{} has only the roles of its grants", principal.name))
            }
            None => Finding::failure(
                "identity",
                format!("{} has no role in any cluster", principal.name),
                "issue a certificate with a role: annals cert client NAME --role reader --database NAME",
            ),
        };
    };
    // A peer server without an `id` is named after its host, and can use any node certificate.
    let id = if id.is_empty() { principal.node_id().unwrap_or_default() } else { id.as_str() };
    let is_named = |certified: &str| {
        let number = ["node-", "transactor-"].iter().find_map(|prefix| certified.strip_prefix(prefix));
        certified == id || number == Some(id)
    };
    match principal.node_ids().any(is_named) {
        true => Finding::ok("identity", format!("the certificate names node {id}")),
        false => Finding::failure(
            "identity",
            format!("the certificate was issued to {}, not to node {id} of this cluster", principal.name),
            "check that the configured cluster_id and node id match those in the certificate",
        ),
    }
}

#[cfg(test)]
mod tests {
    use annals_transport::{Authority, Identity};

    use super::*;

    #[test]
    fn a_ca_that_expires_soon_is_reported_also_in_a_bundle() {
        let dir = tempfile::tempdir().unwrap();
        let ca = Authority::create(dir.path(), "shop").unwrap().certificate();
        let unrelated = Authority::create(&dir.path().join("other"), "other").unwrap().certificate();
        let issue = |stem, life| {
            let authority = Authority::open(dir.path()).unwrap().lasting(life);
            authority.issue(&Identity::node("shop", "1").unwrap(), &[], dir.path(), stem).unwrap().cert
        };
        let (soon, expired) = (issue("soon", EXPIRY_WARNING / 2), issue("expired", Duration::ZERO));
        let message = |bundle: &[&Path]| {
            let file = dir.path().join("bundle.pem");
            std::fs::write(&file, Vec::from_iter(bundle.iter().flat_map(|it| std::fs::read(it).unwrap())))
                .unwrap();
            ca_expiry(&file, &soon).map(|finding| finding.message)
        };
        assert_eq!((message(&[&ca]), message(&[&expired, &ca, &unrelated])), (None, None));
        assert!(message(&[&soon, &expired]).unwrap().starts_with("expires in"));
        assert_eq!(message(&[&expired]).unwrap(), "the certificate of the CA has expired");
    }
}
