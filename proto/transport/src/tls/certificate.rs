//! Reads the subject alternative names, the expiry time and the serial number of a certificate.

use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use annals_edn::{Code, Error};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::auth::keys::hex;
use crate::auth::serial::serial_of;
use crate::pem::Pem;

/// Names beyond this number are not read.
const NAMES_MAX: usize = 64;

/// The fields of a certificate that Annals uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Facts {
    /// URIs of the subject alternative names.
    pub uris: Vec<String>,
    /// DNS names of the subject alternative names.
    pub hosts: Vec<String>,
    /// IP addresses of the subject alternative names.
    pub addresses: Vec<IpAddr>,
    /// The expiry time, in seconds since the Unix epoch.
    pub not_after_s: i64,
}

impl Facts {
    /// Reads a DER certificate; linear in its length.
    pub fn read(der: &[u8]) -> Result<Self, Error> {
        let (_, certificate) = X509Certificate::from_der(der).map_err(|error| unreadable(&error))?;
        let names = certificate.subject_alternative_name().map_err(|error| unreadable(&error))?;
        let mut facts = Self { not_after_s: certificate.validity().not_after.timestamp(), ..Self::default() };
        for name in names.iter().flat_map(|names| &names.value.general_names).take(NAMES_MAX) {
            match name {
                GeneralName::URI(uri) => facts.uris.push((*uri).to_owned()),
                GeneralName::DNSName(host) => facts.hosts.push((*host).to_owned()),
                GeneralName::IPAddress(bytes) => facts.addresses.extend(address(bytes)),
                _ => {}
            }
        }
        Ok(facts)
    }

    /// Whether the certificate is valid for this host name or IP address.
    #[must_use]
    pub fn is_for(&self, host: &str) -> bool {
        let matches = |known: &String| match known.strip_prefix("*.") {
            Some(domain) => host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain)),
            None => known.eq_ignore_ascii_case(host),
        };
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(address) => self.addresses.contains(&address),
            Err(_) => self.hosts.iter().any(matches),
        }
    }

    /// The remaining validity period. Zero if the certificate has expired.
    #[must_use]
    pub fn remaining(&self, now: SystemTime) -> Duration {
        let end = UNIX_EPOCH + Duration::from_secs(self.not_after_s.max(0).unsigned_abs());
        end.duration_since(now).unwrap_or_default()
    }
}

/// The facts and the serial number of the first certificate in a PEM file. It need not be valid or trusted.
///
/// # Errors
/// [`Code::FileNotFound`] or [`Code::Config`], naming the file.
pub fn read_file(path: &Path) -> Result<(Facts, String), Error> {
    let pem = Pem::read("the certificate", path)?;
    let der = pem.certificates()?.swap_remove(0);
    let read = Facts::read(&der).and_then(|facts| Ok((facts, serial_number(&der)?)));
    read.map_err(|error| pem.invalid(error.message()))
}

/// Whether the first certificate in a PEM file is that of a CA.
///
/// # Errors
/// As [`read_file`].
pub fn is_authority(path: &Path) -> Result<bool, Error> {
    let pem = Pem::read("the certificate", path)?;
    let der = pem.certificates()?.swap_remove(0);
    let read = X509Certificate::from_der(&der).map_err(|error| unreadable(&error));
    read.map(|(_, certificate)| certificate.is_ca()).map_err(|error| pem.invalid(error.message()))
}

/// The serial number of a DER certificate, in the form of [`serial_of`].
///
/// # Errors
/// [`Code::Config`] if it is not a certificate.
pub fn serial_number(der: &[u8]) -> Result<String, Error> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|error| unreadable(&error))?;
    serial_of(&hex(certificate.raw_serial())).ok_or_else(|| unreadable(&"it has no serial number"))
}

fn unreadable(error: &dyn std::fmt::Display) -> Error {
    Error::new(Code::Config, format!("invalid certificate: {error}"))
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_is_reached_by_the_names_in_its_certificate() {
        let (hosts, addresses) =
            (vec!["a.example".into(), "*.b.example".into()], vec![IpAddr::from([10, 0, 0, 1])]);
        let facts = Facts { hosts, addresses, ..Facts::default() };
        for good in ["a.example", "A.Example", "x.b.example", "10.0.0.1"] {
            assert!(facts.is_for(good), "{good}");
        }
        for bad in ["b.example", "x.y.b.example", "x.a.example", "10.0.0.2", ""] {
            assert!(!facts.is_for(bad), "{bad}");
        }
    }
}
