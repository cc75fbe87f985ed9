//! The certificate of the web listener. Any CA may have issued it, and clients are never asked for one.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use annals_edn::Error;
use arc_swap::ArcSwap;
use rustls::ServerConfig;
use rustls::version::TLS13;

use super::certificate::Facts;
use super::{OwnCertificate, digest, keep_reloading};
use crate::pem::Pem;

/// A certificate chain and its key. Clones share them; [`WebTls::reload`] changes them for all.
#[derive(Clone)]
pub struct WebTls(Arc<Inner>);

struct Inner {
    cert: PathBuf,
    key: PathBuf,
    current: ArcSwap<Material>,
    failed_reloads: AtomicU64,
}

/// The settings for one version of the files.
struct Material {
    digest: blake3::Hash,
    config: Arc<ServerConfig>,
    facts: Facts,
}

impl WebTls {
    /// Reads two PEM files or texts: the server's certificate followed by any intermediate ones, and its key. They may
    /// be the same. The chain is not verified, because only the clients know which CAs they trust.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND` or `CONFIG`, naming the file: also if the key does not match, or the certificate has expired.
    pub fn load(cert: &Path, key: &Path) -> Result<Self, Error> {
        let current = ArcSwap::from_pointee(Material::build(
            &Pem::read("web.cert", cert)?,
            &Pem::read("web.key", key)?,
        )?);
        let (cert, key) = (cert.to_owned(), key.to_owned());
        Ok(Self(Arc::new(Inner { cert, key, current, failed_reloads: AtomicU64::default() })))
    }

    /// Reloads the files. Returns `false` if neither has changed. Existing connections keep their settings.
    ///
    /// # Errors
    /// As [`WebTls::load`]. The current settings remain in use.
    pub fn reload(&self) -> Result<bool, Error> {
        self.try_reload().inspect_err(|_| _ = self.0.failed_reloads.fetch_add(1, Ordering::Relaxed))
    }

    fn try_reload(&self) -> Result<bool, Error> {
        let (cert, key) = (Pem::read("web.cert", &self.0.cert)?, Pem::read("web.key", &self.0.key)?);
        if digest([&cert, &key]) == self.0.current.load().digest {
            return Ok(false);
        }
        self.0.current.store(Arc::new(Material::build(&cert, &key)?));
        Ok(true)
    }

    /// Reloads every `interval` until dropped, and logs the result. Run it as a task.
    pub async fn watch(self, interval: Duration) {
        keep_reloading("web certificates", interval, move || self.reload()).await;
    }

    /// The names and the expiry of the certificate.
    #[must_use]
    pub fn facts(&self) -> Facts {
        self.0.current.load().facts.clone()
    }

    /// The number of reloads that have failed.
    pub fn failed_reloads(&self) -> u64 {
        self.0.failed_reloads.load(Ordering::Relaxed)
    }

    /// The settings for a new connection.
    pub fn server_config(&self) -> Arc<ServerConfig> {
        self.0.current.load().config.clone()
    }
}

impl Material {
    fn build(cert: &Pem, key: &Pem) -> Result<Self, Error> {
        let own = OwnCertificate::read(cert, key)?;
        if own.facts.remaining(SystemTime::now()).is_zero() {
            return Err(cert.invalid("the certificate has expired").hint("get a new one from its CA"));
        }
        let unusable = |error: rustls::Error| match error {
            rustls::Error::InconsistentKeys(_) => {
                let problem = format!("the first certificate does not match the key in {}", key.name);
                cert.invalid(problem)
                    .hint("put the server's certificate before the intermediate ones, and specify its key")
            }
            error => cert.invalid(error),
        };
        let provider = Arc::new(crate::crypto::server_provider());
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .expect("aws-lc-rs supports TLS 1.3")
            .with_no_client_auth()
            .with_single_cert(own.chain, own.key)
            .map_err(unusable)?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Self { digest: digest([cert, key]), config: Arc::new(config), facts: own.facts })
    }
}
