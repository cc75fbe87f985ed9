//! The TLS settings of a connection to a server outside the cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use annals_transport::pem::Pem;
use http::Uri;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use rustls_platform_verifier::BuilderVerifierExt;

use super::{Failure, is_plain, without_bom};

/// The TLS settings for `url`. They trust the CAs in `ca`, or else those of the system. For a plain `http`
/// URL they trust none, so that the system needs no root certificates. `identity` is a client certificate and its key.
pub(crate) fn tls(
    url: &Uri,
    ca: Option<&Path>,
    identity: Option<&(PathBuf, PathBuf)>,
) -> Result<ClientConfig, Failure> {
    let provider = Arc::new(annals_transport::crypto_provider());
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
    let mut roots = RootCertStore::empty();
    let builder = match ca {
        _ if is_plain(url) => return Ok(builder.with_root_certificates(roots).with_no_client_auth()),
        Some(ca) => {
            certificates("ca", ca)?.into_iter().try_for_each(|root| roots.add(root))?;
            builder.with_root_certificates(roots)
        }
        None => builder.with_platform_verifier()?,
    };
    let Some((cert, key)) = identity else { return Ok(builder.with_no_client_auth()) };
    let Pem { name, bytes } = Pem::read("key", key).map_err(|error| error.message().to_owned())?;
    // The parser's message can quote the key.
    let key = PrivateKeyDer::from_pem_slice(without_bom(&bytes))
        .map_err(|_| format!("{name}: it contains no valid private key in PEM format"))?;
    Ok(builder.with_client_auth_cert(certificates("cert", cert)?, key)?)
}

fn certificates(setting: &str, value: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    Pem::read(setting, value).and_then(|pem| pem.certificates()).map_err(|error| error.message().to_owned())
}
