//! `annals access cert revoke`.

use std::path::Path;

use annals_client::{Client, Code, Error};
use annals_transport::auth::serial_of;
use annals_transport::tls::certificate::read_file;
use annals_wire::v1;
use annals_wire::v1::access_change::Change;

use super::update;
use crate::output::note;
use crate::point::now_ms;

pub async fn revoke(client: &Client, certificate: &str, force: bool) -> Result<(), Error> {
    let revoked = identify(certificate)?;
    let serial = revoked.serial.clone();
    if !force && own_serial(client).await?.as_ref() == Some(&serial) {
        return Err(Error::new(
            Code::InvalidArgument,
            format!("this command is using the certificate {serial}"),
        )
        .hint("a revocation cannot be undone; use another admin credential, or specify --force"));
    }
    update(client, vec![Change::RevokeCertificate(revoked)]).await?;
    note(format_args!("revoked the certificate {serial}"));
    Ok(())
}

/// The serial number of the certificate that `client` presents, if any.
pub async fn own_serial(client: &Client) -> Result<Option<String>, Error> {
    Ok(client.who_am_i().await?.credential.strip_prefix("certificate ").and_then(serial_of))
}

/// Reads a certificate file or, if there is none of that name, a serial number.
fn identify(certificate: &str) -> Result<v1::RevokedCertificate, Error> {
    let file = Path::new(certificate);
    let (serial, note) = match serial_of(certificate) {
        Some(serial) if !file.exists() => (serial, String::new()),
        _ => read(file)?,
    };
    Ok(v1::RevokedCertificate { serial, note, revoked_ms: now_ms() })
}

/// The serial number and the holder of the first certificate in a PEM file.
fn read(file: &Path) -> Result<(String, String), Error> {
    let (facts, serial) = read_file(file).map_err(|error| {
        error.hint("specify the PEM file of the certificate, or its serial number in hexadecimal digits")
    })?;
    Ok((serial, facts.uris.into_iter().chain(facts.hosts).next().unwrap_or_default()))
}
