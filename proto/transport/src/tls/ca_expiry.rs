//! Finds out how long the CA of a certificate remains valid.

use std::path::Path;
use std::time::{Duration, SystemTime};

use x509_parser::prelude::{FromDer, X509Certificate};

use super::certificate::Facts;
use crate::pem::Pem;

/// The remaining validity of the CA that has issued the chain in the PEM file `cert`, among those in the bundle `ca`. An
/// expired CA may have been renewed under the same name, so the latest counts. `None` if a file is unreadable.
#[must_use]
pub fn remaining_ca_validity(ca: &Path, cert: &Path) -> Option<Duration> {
    let read = |file| Pem::read("the certificate", file).and_then(|pem| pem.certificates()).ok();
    let (bundle, chain) = (read(ca)?, read(cert)?);
    let chain = Vec::from_iter(chain.iter().filter_map(|der| parse(der)));
    let is_issuer =
        |ca: &X509Certificate<'_>| chain.iter().any(|it| it.issuer().as_raw() == ca.subject().as_raw());
    let ends = bundle.iter().filter_map(|der| parse(der)).map(|ca| (is_issuer(&ca), ca.validity().not_after));
    let not_after_s = ends.max()?.1.timestamp();
    Some(Facts { not_after_s, ..Facts::default() }.remaining(SystemTime::now()))
}

fn parse(der: &[u8]) -> Option<X509Certificate<'_>> {
    X509Certificate::from_der(der).ok().map(|(_, certificate)| certificate)
}
