//! The TLS settings of a connection, with the protection that each `sslmode` has in libpq.

mod verifier;

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;

use annals_edn::{Code, Error};
use rustls::ClientConfig;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls_platform_verifier::BuilderVerifierExt;

use super::parameters::{Parameters, invalid};
use super::passwords::is_private;
use verifier::{Roots, Verifier};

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
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let is =
        |name: &str, version: &str| parameters.get(name).is_some_and(|it| it.eq_ignore_ascii_case(version));
    for name in ["ssl_min_protocol_version", "ssl_max_protocol_version"] {
        let is_known = ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"].iter().any(|version| is(name, version));
        if parameters.get(name).is_some() && !is_known {
            return Err(invalid(&format!("has an {name} that is neither TLSv1.2 nor TLSv1.3")));
        }
    }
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
            let roots = root.map(|path| roots(&path, parameters, &provider)).transpose()?;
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

fn roots(path: &Path, parameters: &Parameters, provider: &Arc<CryptoProvider>) -> Result<Roots, Error> {
    let listed = read_all(path).map_err(unusable("root certificates"))?;
    let revoked = parameters.file("sslcrl", ".postgresql/root.crl").map(|path| read_all(&path));
    let revoked = revoked.transpose().map_err(unusable("revocation list"))?.unwrap_or_default();
    Roots::new(listed, revoked, provider).map_err(unusable("root certificates"))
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
