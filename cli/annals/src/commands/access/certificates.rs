//! `annals access cert revoke`.

use std::path::Path;

use annals_client::{Client, Code, Error};
use annals_operations::access::own_serial;
use annals_operations::clock::now_ms;
use annals_transport::auth::serial::serial_of;
use annals_transport::secrets::shown;
use annals_transport::tls::certificate::{is_authority, read_file};
use annals_wire::v1;
use annals_wire::v1::access_change::Change;

use super::update;
use crate::output::note;

/// Fewer digits are more likely a name, such as `cafe`, than a serial number.
const MIN_SERIAL_DIGITS: usize = 12;

pub async fn revoke(client: &Client, certificate: &str, force: bool) -> Result<(), Error> {
    let revoked = identify(certificate, force)?;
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

/// Reads a certificate file or, if there is none of that name, a serial number.
fn identify(certificate: &str, force: bool) -> Result<v1::RevokedCertificate, Error> {
    let file = Path::new(certificate);
    let (serial, note) = match serial_of(certificate) {
        Some(serial) if !file.exists() && !force && serial.len() < MIN_SERIAL_DIGITS => {
            let message = format!("{certificate} is not a file, and is unusually short for a serial number");
            return Err(Error::new(Code::InvalidArgument, message)
                .hint("specify the PEM file of the certificate, or --force if this is its serial number"));
        }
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
    if is_authority(file)? {
        let message = format!("{} is a CA certificate, which cannot be revoked", shown(file));
        return Err(Error::new(Code::InvalidArgument, message).hint(
            "revoke the certificates that it issued, or replace the CA (docs/access.md#rotation-and-revocation)",
        ));
    }
    Ok((serial, facts.uris.into_iter().chain(facts.hosts).next().unwrap_or_default()))
}
