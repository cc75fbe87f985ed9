//! The TLS settings of a connection, with the protection that each `sslmode` has in libpq.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use annals_edn::{Code, Error};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature_with_raw_key};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, IpAddr, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use rustls_platform_verifier::BuilderVerifierExt;
use x509_cert::Certificate;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

use super::parameters::{Parameters, invalid};
use super::passwords::is_private;

/// The value of `sslrootcert` that selects the roots of the operating system.
const SYSTEM: &str = "system";

/// The `sslmode`, from the weakest to the strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mode {
    Disable,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

impl Mode {
    pub fn of(parameters: &Parameters) -> Result<Mode, Error> {
        let is_system = parameters.get("sslrootcert") == Some(SYSTEM);
        match parameters.get("sslmode") {
            Some("verify-full") => Ok(Mode::VerifyFull),
            None if is_system => Ok(Mode::VerifyFull),
            Some(_) if is_system => Err(invalid("has sslrootcert=system, which needs sslmode=verify-full")),
            Some("verify-ca") => Ok(Mode::VerifyCa),
            Some("require") => Ok(Mode::Require),
            None if parameters.get("requiressl") == Some("1") => Ok(Mode::Require),
            None | Some("allow" | "prefer") => Ok(Mode::Prefer),
            Some("disable") => Ok(Mode::Disable),
            Some(_) => Err(invalid("has an unknown sslmode")),
        }
    }
}

pub(super) fn config(parameters: &Parameters, mode: Mode) -> Result<ClientConfig, Error> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let is =
        |name: &str, version: &str| parameters.get(name).is_some_and(|it| it.eq_ignore_ascii_case(version));
    let excluded = [is("ssl_min_protocol_version", "TLSv1.3"), is("ssl_max_protocol_version", "TLSv1.2")];
    let versions = [&TLS12, &TLS13].into_iter().zip(excluded).filter(|(_, is_excluded)| !is_excluded);
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&Vec::from_iter(versions.map(|(version, _)| version)))
        .map_err(unusable("protocol versions"))?;
    let root =
        parameters.file("sslrootcert", ".postgresql/root.crt").filter(|path| path != Path::new(SYSTEM));
    let builder = match root {
        None if mode >= Mode::VerifyCa && parameters.get("sslcrl").is_some() => {
            return Err(invalid("has sslcrl, which needs a file as sslrootcert"));
        }
        None if mode >= Mode::VerifyCa => {
            builder.with_platform_verifier().map_err(unusable("root certificates"))?
        }
        _ => {
            let roots = root.map(|path| Roots::read(&path, parameters, &provider)).transpose()?;
            let verifier =
                Verifier { provider: Arc::clone(&provider), roots, checks_name: mode == Mode::VerifyFull };
            builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier))
        }
    };
    let mut config = match identity(parameters, &provider)? {
        Some(identity) => builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))),
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok(config)
}

/// The certificate and the key of the client, if it has them.
fn identity(parameters: &Parameters, provider: &CryptoProvider) -> Result<Option<CertifiedKey>, Error> {
    let certificate = parameters.file("sslcert", ".postgresql/postgresql.crt");
    let Some(certificate) = certificate.filter(|_| parameters.get("sslcertmode") != Some("disable")) else {
        return Ok(None);
    };
    let chain = read_all(&certificate).map_err(unusable("client certificate"))?;
    let unusable_key = |why: &dyn Display| {
        unusable("client key")(why)
            .hint("sslkey must name an unencrypted key that only you can read (chmod 600)")
    };
    let path = parameters
        .file("sslkey", ".postgresql/postgresql.key")
        .ok_or_else(|| unusable_key(&"there is none"))?;
    let bytes = std::fs::read(&path).map_err(|error| unusable_key(&error))?;
    if !is_private(&path, true) {
        return Err(unusable_key(&"other users can access it"));
    }
    let key = PrivateKeyDer::from_pem_slice(&bytes).or_else(|_| PrivateKeyDer::try_from(bytes));
    let key = key.map_err(|_| unusable_key(&"it is encrypted, or not a key"))?;
    let key = provider.key_provider.load_private_key(key).map_err(|error| unusable_key(&error))?;
    Ok(Some(CertifiedKey::new(chain, key)))
}

fn read_all<T: PemObject>(path: &Path) -> Result<Vec<T>, String> {
    let all: Vec<T> = T::pem_file_iter(path)
        .and_then(Iterator::collect)
        .map_err(|error| format!("{}: {error}", path.display()))?;
    if all.is_empty() { Err(format!("{} has none in PEM format", path.display())) } else { Ok(all) }
}

fn unusable<E: Display>(what: &str) -> impl Fn(E) -> Error {
    move |error| Error::new(Code::Config, format!("the {what} for PostgreSQL cannot be used: {error}"))
}

/// The certificates of `sslrootcert`.
#[derive(Debug)]
struct Roots {
    listed: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl Roots {
    fn read(path: &Path, parameters: &Parameters, provider: &Arc<CryptoProvider>) -> Result<Roots, Error> {
        let (listed, mut store) =
            (read_all(path).map_err(unusable("root certificates"))?, RootCertStore::empty());
        store.add_parsable_certificates(listed.clone());
        let revoked = parameters.file("sslcrl", ".postgresql/root.crl").map(|path| read_all(&path));
        let revoked = revoked.transpose().map_err(unusable("revocation list"))?.unwrap_or_default();
        let chains = WebPkiServerVerifier::builder_with_provider(store.into(), Arc::clone(provider))
            .with_crls(revoked);
        Ok(Roots { listed, chains: chains.build().map_err(unusable("root certificates"))? })
    }
}

/// Without roots, it accepts any certificate. With roots, it also accepts one of those, which is self-signed.
#[derive(Debug)]
struct Verifier {
    provider: Arc<CryptoProvider>,
    roots: Option<Roots>,
    checks_name: bool,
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
        use CertificateError::{NotValidForName, NotValidForNameContext};
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let parsed = parse(certificate)?;
        if roots.listed.contains(certificate) {
            let validity = parsed.tbs_certificate.validity;
            let [from, until] =
                [validity.not_before, validity.not_after].map(|time| time.to_unix_duration().as_secs());
            (from..=until).contains(&now.as_secs()).then_some(()).ok_or(CertificateError::Expired)?;
        } else {
            // It checks the name last, and by stricter rules than libpq.
            match roots.chains.verify_server_cert(certificate, intermediates, name, ocsp, now) {
                Ok(_)
                | Err(rustls::Error::InvalidCertificate(NotValidForName | NotValidForNameContext { .. })) => {
                }
                Err(error) => return Err(error),
            }
        }
        if self.checks_name && !has_name(&parsed, name) {
            return Err(NotValidForName.into());
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(
            message,
            certificate,
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        // The parser of rustls rejects version 1 certificates, which the commands in PostgreSQL's manual can create.
        let key = parse(certificate)?.tbs_certificate.subject_public_key_info.to_der();
        let key = key.map_err(|_| CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(
            message,
            &key.into(),
            signature,
            &self.provider.signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

fn parse(certificate: &CertificateDer<'_>) -> Result<Certificate, CertificateError> {
    Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)
}

/// The common name counts only if no alternative name is of the same kind as `name`.
fn has_name(certificate: &Certificate, name: &ServerName<'_>) -> bool {
    let Ok(extension) = certificate.tbs_certificate.get::<SubjectAltName>() else { return false };
    let (alternatives, host) = (extension.map(|(_, names)| names.0).unwrap_or_default(), name.to_str());
    let address: Option<&[u8]> = match name {
        ServerName::IpAddress(IpAddr::V4(address)) => Some(address.as_ref()),
        ServerName::IpAddress(IpAddr::V6(address)) => Some(address.as_ref()),
        _ => None,
    };
    let matches = |pattern: &[u8]| {
        let parent =
            host.split_once('.').filter(|_| address.is_none()).map(|(_, parent)| format!("*.{parent}"));
        parent
            .iter()
            .map(String::as_str)
            .chain([&*host])
            .any(|name| pattern.eq_ignore_ascii_case(name.as_bytes()))
    };
    let mut counts_common_name = true;
    for alternative in &alternatives {
        match alternative {
            GeneralName::DnsName(pattern) if matches(pattern.as_bytes()) => return true,
            GeneralName::IpAddress(listed) if Some(listed.as_bytes()) == address => return true,
            GeneralName::DnsName(_) => counts_common_name &= address.is_some(),
            GeneralName::IpAddress(_) => counts_common_name &= address.is_none(),
            _ => {}
        }
    }
    let mut parts = certificate.tbs_certificate.subject.0.iter().flat_map(|part| part.0.iter());
    counts_common_name
        && parts.find(|part| part.oid == COMMON_NAME).is_some_and(|part| matches(part.value.value()))
}
