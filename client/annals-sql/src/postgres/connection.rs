//! Connects to the server of a `postgres://` URL, with libpq's defaults for TLS. No message quotes the URL.

use std::sync::Arc;
use std::time::Duration;

use annals_edn::{Code, Error};
use percent_encoding::percent_decode_str;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use rustls_platform_verifier::BuilderVerifierExt;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;
use x509_cert::Certificate;
use x509_cert::der::{Decode, Encode};

use super::failed;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);

/// The parameters of a URL that the driver does not know.
#[derive(Default)]
struct Tls {
    mode: Option<String>,
    root: Option<String>,
}

/// Returns the client, and the name of the database with its host.
pub(super) async fn open(url: &str) -> Result<(Client, String), Error> {
    let (mut config, tls) = parse(url)?;
    config.ssl_mode(match tls.mode.as_deref() {
        Some("disable") => SslMode::Disable,
        None | Some("allow" | "prefer") => SslMode::Prefer,
        Some("require" | "verify-ca" | "verify-full") => SslMode::Require,
        Some(_) => return Err(invalid("has an unknown sslmode")),
    });
    let host = match config.get_hosts().first() {
        Some(Host::Tcp(name)) => name.clone(),
        _ => "a local socket".to_owned(),
    };
    let name = format!("{} on {host}", config.get_dbname().or(config.get_user()).unwrap_or("PostgreSQL"));
    let timeout = config.get_connect_timeout().copied().unwrap_or(CONNECT_TIMEOUT);
    let connected =
        tokio::time::timeout(timeout, config.connect(MakeRustlsConnect::new(tls.config()?))).await;
    let late = |_| {
        Error::new(Code::Unreachable, format!("PostgreSQL did not respond within {} s", timeout.as_secs()))
    };
    let (client, connection) = connected.map_err(late)?.map_err(failed)?;
    tokio::spawn(connection);
    Ok((client, name))
}

/// Parses a URL, and completes it from the variables that psql reads.
fn parse(url: &str) -> Result<(Config, Tls), Error> {
    // With an unescaped '@', a part of the password would be taken for a name, and appear in messages.
    let (credentials, rest) = url.split_at(url.find('@').unwrap_or(0));
    if rest.matches('@').count() > 1 || credentials.contains("password=") {
        return Err(invalid("has an '@' that is not escaped"));
    }
    let (address, query) = rest.split_once('?').unwrap_or((rest, ""));
    if address.contains("password=") {
        return Err(invalid("has parameters that do not start with '?'"));
    }
    let (mut tls, mut known) = (Tls::default(), Vec::new());
    for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
        let decoded = |value| Some(percent_decode_str(value).decode_utf8_lossy().into_owned());
        match parameter.split_once('=') {
            Some(("sslmode", value)) => tls.mode = decoded(value),
            Some(("sslrootcert", value)) => tls.root = decoded(value),
            // These are Prisma's.
            Some(("schema" | "pgbouncer" | "connection_limit", _)) => {}
            _ => known.push(parameter),
        }
    }
    let url = format!("{credentials}{address}?{}", known.join("&"));
    let mut config: Config =
        url.parse().map_err(|_| invalid("is not valid, or has an unsupported parameter"))?;
    let variable = |name: &str, is_unset: bool| std::env::var(name).ok().filter(|_| is_unset);
    if let Some(user) = variable("PGUSER", config.get_user().is_none()) {
        config.user(user);
    }
    if let Some(password) = variable("PGPASSWORD", config.get_password().is_none()) {
        config.password(password);
    }
    if config.get_hosts().is_empty() && config.get_hostaddrs().is_empty() {
        config.host(variable("PGHOST", true).unwrap_or_else(|| "localhost".to_owned()));
    }
    if let Some(port) = variable("PGPORT", config.get_ports().is_empty()).and_then(|port| port.parse().ok()) {
        config.port(port);
    }
    tls.mode = tls.mode.or_else(|| variable("PGSSLMODE", true));
    tls.root = tls.root.or_else(|| variable("PGSSLROOTCERT", true));
    config.application_name("annals import");
    Ok((config, tls))
}

fn invalid(why: &str) -> Error {
    Error::new(Code::InvalidArgument, format!("the PostgreSQL URL {why}")).hint(
        "write postgres://USER@HOST:PORT/DATABASE?sslmode=verify-full, and set PGPASSWORD or percent-encode the password",
    )
}

impl Tls {
    fn config(&self) -> Result<ClientConfig, Error> {
        let unusable = |error: &dyn std::fmt::Display| {
            Error::new(Code::Config, format!("the root certificates for PostgreSQL cannot be used: {error}"))
        };
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let mut verifier = Verifier { algorithms: provider.signature_verification_algorithms, roots: None };
        let builder =
            ClientConfig::builder_with_provider(Arc::clone(&provider)).with_safe_default_protocol_versions();
        let builder = builder.map_err(|error| unusable(&error))?;
        match (self.root.as_deref(), self.mode.as_deref()) {
            (_, Some("disable")) => {}
            (Some("system"), _) | (None, Some("verify-ca" | "verify-full")) => {
                return Ok(builder
                    .with_platform_verifier()
                    .map_err(|error| unusable(&error))?
                    .with_no_client_auth());
            }
            (Some(path), _) => {
                let listed =
                    CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
                let (listed, mut roots) = (listed.map_err(|error| unusable(&error))?, RootCertStore::empty());
                roots.add_parsable_certificates(listed.clone());
                let chains = WebPkiServerVerifier::builder_with_provider(roots.into(), provider).build();
                verifier.roots = Some((listed, chains.map_err(|error| unusable(&error))?));
            }
            (None, _) => {}
        }
        Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
    }
}

/// Without roots, it accepts any certificate, as libpq does. With roots, it also accepts one of those, which is self-signed.
#[derive(Debug)]
struct Verifier {
    algorithms: WebPkiSupportedAlgorithms,
    roots: Option<(Vec<CertificateDer<'static>>, Arc<WebPkiServerVerifier>)>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        match self.roots.as_ref().filter(|(listed, _)| !listed.contains(certificate)) {
            Some((_, chains)) => chains.verify_server_cert(certificate, intermediates, name, ocsp, now),
            None => Ok(ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        // The parser of rustls rejects version 1 certificates, which the commands in PostgreSQL's manual can create.
        let key = Certificate::from_der(certificate)
            .and_then(|it| it.tbs_certificate.subject_public_key_info.to_der());
        let key = key.map_err(|_| CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(message, &key.into(), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
