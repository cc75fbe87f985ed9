//! TLS settings for clients and servers, loaded from certificate files and reloaded without closing connections.
//!
//! Only TLS 1.3 is supported, with aws-lc-rs. A server requests a client certificate and verifies it if one is
//! presented. Whether a call requires one is decided per call ([`annals_server::auth`]), so health checks work without. When
//! any file changes, all settings are rebuilt, so the trusted CAs rotate too. Files that fail validation are never
//! used. The web listener has a separate certificate, a [`WebTls`].

#[cfg(feature = "ca")]
pub mod authority;
pub(crate) mod ca_expiry;
pub mod certificate;
mod private_key;
mod web;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use annals_edn::{Code, Error};
use arc_swap::ArcSwap;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore, ServerConfig};

use crate::auth::identity::Identity;
use crate::pem::Pem;
use crate::secrets::shown;
use certificate::Facts;

pub use web::WebTls;

/// An ALPN alias of HTTP/2 that marks a connection for segment transfers. The client also offers `h2`, for servers and
/// proxies that do not know the alias.
pub const BULK_PROTOCOL: &[u8] = b"annals-bulk";

/// The certificates and the key of a process. Each is the path of a file, or the PEM text itself, which `Debug` and
/// errors never show.
#[derive(Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The trusted CA certificates, in PEM format.
    pub ca: PathBuf,
    /// The process's certificate and any intermediate certificates, in PEM format.
    pub cert: PathBuf,
    /// The private key, in PEM format.
    pub key: PathBuf,
}

/// A process's TLS identity. Clones share it; [`TlsIdentity::reload`] changes it for all of them.
#[derive(Clone)]
pub struct TlsIdentity(Arc<Inner>);

struct Inner {
    source: Source,
    current: ArcSwap<Material>,
    failed_reloads: AtomicU64,
    /// Whether a task reloads the files.
    is_watched: AtomicBool,
}

enum Source {
    Files(TlsFiles),
    /// Trusts a CA and presents no certificate.
    Anonymous(PathBuf),
    /// Trusts nobody.
    None,
}

/// One consistent set of settings.
struct Material {
    digest: blake3::Hash,
    client: Arc<ClientConfig>,
    server: Option<Arc<ServerConfig>>,
    identity: Option<Identity>,
    /// What our own certificate says.
    facts: Option<Facts>,
    /// The earliest expiry of the CA certificates, in seconds since the Unix epoch.
    ca_end_s: i64,
}

impl fmt::Debug for TlsFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsFiles")
            .field("ca", &shown(&self.ca))
            .field("cert", &shown(&self.cert))
            .field("key", &shown(&self.key))
            .finish()
    }
}

impl TlsIdentity {
    /// Reads and validates the files: the key must match the certificate, which must be currently valid and chain to
    /// the CA.
    ///
    /// # Errors
    /// [`Code::FileNotFound`] or [`Code::Config`], naming the file.
    pub fn load(files: TlsFiles) -> Result<Self, Error> {
        Self::from_source(Source::Files(files))
    }

    /// Trusts the CAs in `ca` and presents no certificate. This is for health checks, and for clients with a bearer
    /// credential.
    ///
    /// # Errors
    /// As [`TlsIdentity::load`].
    pub fn anonymous(ca: impl Into<PathBuf>) -> Result<Self, Error> {
        Self::from_source(Source::Anonymous(ca.into()))
    }

    /// The identity of a process that connects to no server. It reads no file, and trusts no certificate.
    #[must_use]
    pub fn none() -> Self {
        Self::from_source(Source::None).expect("only files can be invalid")
    }

    fn from_source(source: Source) -> Result<Self, Error> {
        let material = source.read()?.as_ref().map_or_else(Material::none, Material::build)?;
        let current = ArcSwap::from_pointee(material);
        let (failed_reloads, is_watched) = (AtomicU64::default(), AtomicBool::new(false));
        Ok(Self(Arc::new(Inner { source, current, failed_reloads, is_watched })))
    }

    /// Reloads the files. Returns `false` if none has changed. Existing connections keep their settings.
    ///
    /// # Errors
    /// As [`TlsIdentity::load`]. The current settings remain in use.
    pub fn reload(&self) -> Result<bool, Error> {
        self.try_reload().inspect_err(|_| _ = self.0.failed_reloads.fetch_add(1, Ordering::Relaxed))
    }

    fn try_reload(&self) -> Result<bool, Error> {
        let Some(texts) = self.0.source.read()? else { return Ok(false) };
        if texts.digest() == self.0.current.load().digest {
            return Ok(false);
        }
        self.0.current.store(Arc::new(Material::build(&texts)?));
        Ok(true)
    }

    /// Reloads every `interval` until dropped, and logs the result. Run it as a task.
    pub async fn watch(self, interval: Duration) {
        self.0.is_watched.store(true, Ordering::Relaxed);
        keep_reloading("certificates", interval, move || self.reload()).await;
    }

    /// The names and expiry of the process's certificate, if it has one.
    #[must_use]
    pub fn facts(&self) -> Option<Facts> {
        self.0.current.load().facts.clone()
    }

    /// The Annals identity in the process's certificate, if it has one.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        self.0.current.load().identity.clone()
    }

    /// When the certificate of this process expires, if it has one, and when the first of its CAs does, in seconds since 1970.
    #[must_use]
    pub fn expiry_times(&self) -> (Option<i64>, i64) {
        let current = self.0.current.load();
        (current.facts.as_ref().map(|own| own.not_after_s), current.ca_end_s)
    }

    /// The number of reloads that have failed.
    #[must_use]
    pub fn failed_reloads(&self) -> u64 {
        self.0.failed_reloads.load(Ordering::Relaxed)
    }

    /// The settings for a new connection. Reloads the files first unless a task watches them, which an application does
    /// not have. A server must be able to connect while its disk hangs.
    pub(crate) fn client_config(&self) -> Arc<ClientConfig> {
        match if self.0.is_watched.load(Ordering::Relaxed) { Ok(false) } else { self.try_reload() } {
            Ok(true) => tracing::info!("certificates reloaded"),
            Ok(false) => {}
            Err(error) => {
                tracing::debug!(%error, "cannot reload certificates; the previous ones remain in use")
            }
        }
        self.0.current.load().client.clone()
    }

    /// Settings and cluster of a server.
    pub fn server_config(&self) -> Result<(Arc<ServerConfig>, String), Error> {
        let current = self.0.current.load();
        match (&current.server, &current.identity) {
            (Some(server), Some(identity)) => Ok((server.clone(), identity.cluster.clone())),
            _ => Err(Error::new(Code::Config, "the server certificate has no cluster identity").hint(
                "issue one with `annals cert node`, or add the DNS name ID.node.CLUSTER.annals.internal",
            )),
        }
    }
}

/// Calls `reload` every `interval`, and logs the result for the files called `what`.
async fn keep_reloading(
    what: &str,
    interval: Duration,
    reload: impl Fn() -> Result<bool, Error> + Clone + Send + 'static,
) {
    loop {
        tokio::time::sleep(interval).await;
        let Ok(reloaded) = tokio::task::spawn_blocking(reload.clone()).await else { continue };
        match reloaded {
            Ok(true) => tracing::info!("{what} reloaded"),
            Ok(false) => {}
            Err(error) => tracing::error!(%error, "cannot reload {what}; the previous ones remain in use"),
        }
    }
}

/// The files' contents at one moment; `own` is certificate and key.
struct Texts {
    ca: Pem,
    own: Option<(Pem, Pem)>,
}

impl Source {
    fn read(&self) -> Result<Option<Texts>, Error> {
        Ok(match self {
            Source::None => None,
            Source::Anonymous(ca) => Some(Texts { ca: Pem::read("ca", ca)?, own: None }),
            Source::Files(files) => {
                let ca = Pem::read("ca", &files.ca)?;
                Some(Texts {
                    ca,
                    own: Some((Pem::read("cert", &files.cert)?, Pem::read("key", &files.key)?)),
                })
            }
        })
    }
}

impl Texts {
    fn digest(&self) -> blake3::Hash {
        let own = self.own.iter().flat_map(|(cert, key)| [cert, key]);
        digest([&self.ca].into_iter().chain(own))
    }
}

fn digest<'a>(texts: impl IntoIterator<Item = &'a Pem>) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    for Pem { bytes, .. } in texts {
        hasher.update(&(bytes.len() as u64).to_le_bytes()).update(bytes);
    }
    hasher.finalize()
}

impl Material {
    fn none() -> Result<Self, Error> {
        let provider = Arc::new(crate::crypto::crypto_provider());
        let client = Arc::new(client_config(&provider, Arc::new(RootCertStore::empty()), None)?);
        Ok(Self { digest: digest([]), client, server: None, identity: None, facts: None, ca_end_s: i64::MAX })
    }

    fn build(texts: &Texts) -> Result<Self, Error> {
        let provider = Arc::new(crate::crypto::crypto_provider());
        let mut roots = RootCertStore::empty();
        let mut ca_end_s = i64::MAX;
        for certificate in texts.ca.certificates()? {
            let facts = Facts::read(&certificate).map_err(|error| texts.ca.invalid(error.message()))?;
            ca_end_s = ca_end_s.min(facts.not_after_s);
            roots.add(certificate).map_err(|error| texts.ca.invalid(error))?;
        }
        let roots = Arc::new(roots);
        let own = texts.own.as_ref().map(|(cert, key)| OwnCertificate::read(cert, key)).transpose()?;
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .allow_unauthenticated()
            .build()
            .map_err(|error| texts.ca.invalid(error))?;
        if let Some(own) = &own {
            own.check(verifier.as_ref())?;
        }
        Ok(Self {
            digest: texts.digest(),
            client: Arc::new(client_config(&provider, roots, own.as_ref())?),
            server: own.as_ref().map(|own| server_config(verifier, own).map(Arc::new)).transpose()?,
            ca_end_s,
            facts: own.as_ref().map(|own| own.facts.clone()),
            identity: own.and_then(|own| own.identity),
        })
    }
}

/// Our own certificate, chain and key.
struct OwnCertificate<'a> {
    source: &'a Pem,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    facts: Facts,
    identity: Option<Identity>,
}

impl<'a> OwnCertificate<'a> {
    fn read(cert: &'a Pem, key: &Pem) -> Result<Self, Error> {
        let chain = cert.certificates()?;
        let private = private_key::parse(key)?;
        let facts = Facts::read(&chain[0]).map_err(|error| cert.invalid(error.message()))?;
        let identity = Identity::all(&facts.uris, &facts.hosts).next();
        Ok(Self { source: cert, chain, key: private, facts, identity })
    }

    fn check(&self, verifier: &dyn ClientCertVerifier) -> Result<(), Error> {
        if self.facts.remaining(SystemTime::now()).is_zero() {
            return Err(self.source.invalid("the certificate has expired").hint(
                "issue a new one with `annals cert`; `annals dev` renews its certificates at startup",
            ));
        }
        verifier.verify_client_cert(&self.chain[0], &self.chain[1..], UnixTime::now()).map(|_| ()).map_err(
            |error| {
                self.source.invalid(format!("the certificate cannot be verified against the CA: {error}"))
            },
        )
    }
}

fn client_config(
    provider: &Arc<CryptoProvider>,
    roots: Arc<RootCertStore>,
    own: Option<&OwnCertificate<'_>>,
) -> Result<ClientConfig, Error> {
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&[&TLS13])
        .expect("aws-lc-rs supports TLS 1.3")
        .with_root_certificates(roots);
    let mut config = match own {
        None => builder.with_no_client_auth(),
        Some(own) => builder
            .with_client_auth_cert(own.chain.clone(), own.key.clone_key())
            .map_err(|error| own.source.invalid(error))?,
    };
    config.alpn_protocols = vec![b"h2".to_vec()];
    Ok(config)
}

fn server_config(
    verifier: Arc<dyn ClientCertVerifier>,
    own: &OwnCertificate<'_>,
) -> Result<ServerConfig, Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::new(crate::crypto::server_provider()))
        .with_protocol_versions(&[&TLS13])
        .expect("aws-lc-rs supports TLS 1.3")
        .with_client_cert_verifier(verifier)
        .with_single_cert(own.chain.clone(), own.key.clone_key())
        .map_err(|error| own.source.invalid(error))?;
    config.alpn_protocols = vec![BULK_PROTOCOL.to_vec(), b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(config)
}
