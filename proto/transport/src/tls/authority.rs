//! A certificate authority (CA) stored in a directory as `ca.pem` and `ca.key`. `annals dev` creates one on its first
//! start, and `annals cert` exposes the same functions.
//!
//! Keys are ECDSA P-256, and their files are created with mode 0600. Renewing the CA certificate keeps its key, so the
//! certificates that it has signed remain valid. Every issued certificate has a new key, and a [`serial`] number
//! of its own, so it can be revoked individually.

use std::fs;
use std::io::Write;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use annals_edn::{Code, Error};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType, SerialNumber,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use crate::auth::identity::{Identity, Subject};
use crate::auth::serial;
use crate::host::machine_name;
use crate::pem::Pem;
use crate::tls::certificate::Facts;
use crate::tls::{TlsFiles, TlsIdentity};

/// The default validity period of issued certificates.
pub const CERTIFICATE_LIFE: Duration = Duration::from_secs(30 * 86_400);
/// Certificates that expire within this time are renewed at the next opportunity.
pub const RENEW_BEFORE: Duration = Duration::from_secs(10 * 86_400);
/// The validity period of a CA certificate.
pub const AUTHORITY_LIFE: Duration = Duration::from_secs(10 * 365 * 86_400);
/// The interval between checks of a certificate's expiry.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(6 * 3600);
/// Certificates are backdated by this much, to tolerate clock skew.
const BACKDATE: Duration = Duration::from_secs(3_600);

const CA_CERT: &str = "ca.pem";
const CA_KEY: &str = "ca.key";

/// A CA that issues certificates for one cluster.
pub struct Authority {
    folder: PathBuf,
    cluster: String,
    issuer: Issuer<'static, KeyPair>,
    /// The validity period of the certificates that it issues.
    life: Duration,
}

impl Authority {
    /// Opens the CA in `folder`. Creates it if there is none, and renews it if it expires soon.
    ///
    /// # Errors
    /// [`Code::Config`] if the files are corrupt or belong to another cluster, [`Code::Storage`] if writing fails.
    pub fn open_or_create(folder: &Path, cluster: &str) -> Result<Self, Error> {
        if !folder.join(CA_CERT).exists() && !folder.join(CA_KEY).exists() {
            return Self::create(folder, cluster);
        }
        let authority = Self::open(folder)?;
        if authority.cluster != cluster {
            let message = format!("{} belongs to cluster {}", folder.display(), authority.cluster);
            return Err(Error::new(Code::Config, message).with("cluster", cluster));
        }
        Ok(authority)
    }

    /// Creates a new CA. Never replaces an existing one.
    ///
    /// # Errors
    /// [`Code::Config`] if a CA exists or the cluster name is invalid, [`Code::Storage`] if writing fails.
    pub fn create(folder: &Path, cluster: &str) -> Result<Self, Error> {
        Identity::node(cluster, "1")?;
        if folder.join(CA_KEY).exists() {
            return Err(Error::new(Code::Config, format!("a CA already exists in {}", folder.display()))
                .hint("choose another directory; a new CA would invalidate all issued certificates"));
        }
        fs::create_dir_all(folder).map_err(|error| storage(folder, &error))?;
        let key = new_key()?;
        write_secret(&folder.join(CA_KEY), &key.serialize_pem())?;
        Self::certify_itself(folder, cluster, key)
    }

    /// Opens the existing CA in `folder`.
    ///
    /// # Errors
    /// [`Code::FileNotFound`], [`Code::Config`] if the files are corrupt, [`Code::Storage`] if it cannot be renewed.
    pub fn open(folder: &Path) -> Result<Self, Error> {
        let pem = read(&folder.join(CA_CERT))?;
        let key_file = folder.join(CA_KEY);
        let source = Pem { name: key_file.display().to_string(), bytes: read(&key_file)?.into_bytes() };
        let key =
            KeyPair::try_from(&super::private_key::parse(&source)?).map_err(|error| source.invalid(error))?;
        let facts = facts(&folder.join(CA_CERT), &pem)?;
        let identity = facts.uris.iter().find_map(|uri| Identity::parse(uri));
        let Some(Identity { cluster, subject: Subject::Authority }) = identity else {
            let message = format!("{} is not an Annals CA certificate", folder.join(CA_CERT).display());
            return Err(Error::new(Code::Config, message));
        };
        if facts.remaining(SystemTime::now()) < RENEW_BEFORE {
            return Self::certify_itself(folder, &cluster, key);
        }
        let issuer = Issuer::from_ca_cert_pem(&pem, key).map_err(made)?;
        Ok(Self { folder: folder.to_owned(), cluster, issuer, life: CERTIFICATE_LIFE })
    }

    fn certify_itself(folder: &Path, cluster: &str, key: KeyPair) -> Result<Self, Error> {
        let mut params = params(&format!("annals authority of {cluster}"), AUTHORITY_LIFE);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let identity = Identity { cluster: cluster.to_owned(), subject: Subject::Authority };
        params.subject_alt_names = vec![uri(&identity)?];
        let certificate = params.self_signed(&key).map_err(made)?;
        write_public(&folder.join(CA_CERT), &certificate.pem())?;
        let issuer = Issuer::new(params, key);
        Ok(Self { folder: folder.to_owned(), cluster: cluster.to_owned(), issuer, life: CERTIFICATE_LIFE })
    }

    /// Sets the validity period of issued certificates. The default is [`CERTIFICATE_LIFE`].
    #[must_use]
    pub fn lasting(self, life: Duration) -> Self {
        Self { life, ..self }
    }

    /// The host names and addresses of the certificate that [`Authority::issue`] would replace.
    #[must_use]
    pub fn hosts_of(&self, identity: &Identity, folder: &Path, stem: &str) -> Vec<String> {
        let file = self.files(folder, stem).cert;
        let known = fs::read_to_string(&file).ok().and_then(|pem| facts(&file, &pem).ok());
        let known = known.filter(|facts| facts.uris.contains(&identity.to_string())).unwrap_or_default();
        known.hosts.into_iter().chain(known.addresses.iter().map(IpAddr::to_string)).collect()
    }

    /// The path of the CA certificate, in PEM format.
    #[must_use]
    pub fn certificate(&self) -> PathBuf {
        self.folder.join(CA_CERT)
    }

    /// The name of the cluster.
    #[must_use]
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Issues a certificate and a new key for `identity`, as `STEM.pem` and `STEM.key` in `folder`. A node certificate
    /// is valid for client and server authentication, with the names `hosts`, `localhost`, the loopback addresses and
    /// this host's name. A client certificate is valid only for client authentication.
    ///
    /// # Errors
    /// [`Code::Config`] for another cluster's identity or an invalid host name, [`Code::Storage`].
    pub fn issue(
        &self,
        identity: &Identity,
        hosts: &[String],
        folder: &Path,
        stem: &str,
    ) -> Result<TlsFiles, Error> {
        if identity.cluster != self.cluster {
            let message = format!("{identity} does not belong to cluster {}", self.cluster);
            return Err(Error::new(Code::Config, message).with("cluster", &self.cluster));
        }
        fs::create_dir_all(folder).map_err(|error| storage(folder, &error))?;
        let files = self.files(folder, stem);
        let key = new_key()?;
        let certificate = leaf(identity, hosts, self.life)?.signed_by(&key, &self.issuer).map_err(made)?;
        write_secret(&files.key, &key.serialize_pem())?;
        write_public(&files.cert, &certificate.pem())?;
        Ok(files)
    }

    /// Like [`Authority::issue`], but keeps an existing certificate if it has this CA and identity, covers `hosts`, and
    /// remains valid for at least [`RENEW_BEFORE`].
    ///
    /// # Errors
    /// As [`Authority::issue`].
    pub fn ensure(
        &self,
        identity: &Identity,
        hosts: &[String],
        folder: &Path,
        stem: &str,
    ) -> Result<TlsFiles, Error> {
        let files = self.files(folder, stem);
        match self.is_good(&files, identity, hosts) {
            true => Ok(files),
            false => self.issue(identity, hosts, folder, stem),
        }
    }

    /// Renews a certificate before it expires and reloads `in_use`, for the lifetime of the process. Run it as a task.
    pub async fn keep_fresh(
        self,
        identity: Identity,
        hosts: Vec<String>,
        folder: PathBuf,
        stem: String,
        in_use: TlsIdentity,
    ) {
        loop {
            tokio::time::sleep(RENEWAL_INTERVAL).await;
            let renewed = self.ensure(&identity, &hosts, &folder, &stem).and_then(|_| in_use.reload());
            if let Err(error) = renewed {
                tracing::error!(%error, %identity, "cannot renew the certificate");
            }
        }
    }

    fn files(&self, folder: &Path, stem: &str) -> TlsFiles {
        TlsFiles {
            ca: self.certificate(),
            cert: folder.join(format!("{stem}.pem")),
            key: folder.join(format!("{stem}.key")),
        }
    }

    fn is_good(&self, files: &TlsFiles, identity: &Identity, hosts: &[String]) -> bool {
        let Ok(pem) = fs::read_to_string(&files.cert) else { return false };
        let Ok(facts) = facts(&files.cert, &pem) else { return false };
        let is_host = |host: &&String| host.parse::<IpAddr>().is_err();
        facts.uris.contains(&identity.to_string())
            && facts.remaining(SystemTime::now()) >= RENEW_BEFORE
            && hosts.iter().filter(is_host).all(|host| facts.hosts.contains(host))
            && TlsIdentity::load(files.clone()).is_ok()
    }
}

fn leaf(identity: &Identity, hosts: &[String], life: Duration) -> Result<CertificateParams, Error> {
    let mut params = params(&identity.to_string(), life);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_ms = u64::try_from(now.as_millis()).unwrap_or_default();
    params.serial_number = Some(SerialNumber::from_slice(&serial::generate(now_ms)));
    params.is_ca = IsCa::ExplicitNoCa;
    params.use_authority_key_identifier_extension = true;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.subject_alt_names = vec![uri(identity)?];
    if matches!(identity.subject, Subject::Node(_)) {
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        params.subject_alt_names.extend(host_names(hosts)?);
    }
    Ok(params)
}

fn params(common_name: &str, life: Duration) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = rcgen::DistinguishedName::new();
    // Common names are limited to 64 characters; this one is only for display.
    let shown = &common_name[..common_name.floor_char_boundary(64)];
    params.distinguished_name.push(DnType::CommonName, shown);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + (now.saturating_sub(BACKDATE));
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + (now + life);
    params
}

fn host_names(hosts: &[String]) -> Result<Vec<SanType>, Error> {
    let mut names = vec!["localhost".to_owned(), "127.0.0.1".to_owned(), "::1".to_owned()];
    names.extend(machine_name());
    names.extend(hosts.iter().cloned());
    names.sort();
    names.dedup();
    names.into_iter().map(|name| host_name(&name)).collect()
}

fn host_name(name: &str) -> Result<SanType, Error> {
    if let Ok(address) = name.parse::<IpAddr>() {
        return Ok(SanType::IpAddress(address));
    }
    let illegal = |_| Error::new(Code::Config, format!("invalid host name {name:?}")).with("host", name);
    Ok(SanType::DnsName(name.try_into().map_err(illegal)?))
}

fn uri(identity: &Identity) -> Result<SanType, Error> {
    let text = identity.to_string();
    let uri = text
        .as_str()
        .try_into()
        .map_err(|_| Error::new(Code::Config, format!("invalid identity {text:?}")))?;
    Ok(SanType::URI(uri))
}

fn facts(path: &Path, pem: &str) -> Result<Facts, Error> {
    let der = CertificateDer::from_pem_slice(pem.as_bytes())
        .map_err(|error| Error::new(Code::Config, format!("{}: {error}", path.display())))?;
    Facts::read(&der)
}

fn read(path: &Path) -> Result<String, Error> {
    fs::read_to_string(path).map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound => {
            Error::new(Code::FileNotFound, format!("file {} does not exist", path.display()))
                .with("file", path.display())
        }
        _ => storage(path, &error),
    })
}

/// Writes a temporary file and renames it, so that readers never see a partial file.
fn write_public(path: &Path, text: &str) -> Result<(), Error> {
    write(path, text, 0o644)
}

fn write_secret(path: &Path, text: &str) -> Result<(), Error> {
    write(path, text, 0o600)
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), Error> {
    let aside = path.with_extension(format!("{}.new", std::process::id()));
    let written = (|| {
        let mut options = fs::OpenOptions::new();
        options.write(true).create(true).truncate(true);
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
        #[cfg(not(unix))]
        let _ = mode;
        let mut file = options.open(&aside)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&aside, path)
    })();
    written.map_err(|error| storage(path, &error))
}

fn storage(path: &Path, error: &std::io::Error) -> Error {
    Error::new(Code::Storage, format!("{}: {error}", path.display())).with("file", path.display())
}

fn made(error: rcgen::Error) -> Error {
    Error::new(Code::Internal, format!("cannot generate a certificate: {error}"))
}

/// The default of rcgen is P-384, with which every handshake is slower.
fn new_key() -> Result<KeyPair, Error> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(made)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handshakes_use_the_fast_curves() {
        assert_eq!(new_key().unwrap().algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);

        let directory = tempfile::tempdir().unwrap();
        let (authority, identity) =
            (Authority::create(directory.path(), "shop").unwrap(), Identity::node("shop", "peer-1").unwrap());
        let own =
            crate::TlsIdentity::load(authority.issue(&identity, &[], directory.path(), "peer-1").unwrap())
                .unwrap();
        let mut client =
            rustls::ClientConnection::new(own.client_config(), "localhost".try_into().unwrap()).unwrap();
        let mut server = rustls::ServerConnection::new(own.server_config().unwrap().0).unwrap();
        let mut hello = Vec::new();
        client.write_tls(&mut hello).unwrap();
        server.read_tls(&mut &hello[..]).unwrap();
        server.process_new_packets().unwrap();
        assert_eq!(server.handshake_kind(), Some(rustls::HandshakeKind::Full));
        assert_eq!(
            server.negotiated_key_exchange_group().unwrap().name(),
            rustls::NamedGroup::X25519MLKEM768
        );
    }

    #[test]
    fn a_new_certificate_can_have_the_names_of_the_one_that_it_replaces() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let authority =
            Authority::create(folder.path(), "shop").expect("it is new").lasting(RENEW_BEFORE * 3);
        let identity = Identity::node("shop", "peer-1").expect("a legal name");
        let hosts = ["10.9.0.4".to_owned(), "db.example".to_owned()];
        assert!(authority.hosts_of(&identity, folder.path(), "peer-1").is_empty());
        let files = authority.issue(&identity, &hosts, folder.path(), "peer-1").expect("it is issued");
        let known = authority.hosts_of(&identity, folder.path(), "peer-1");
        assert!(hosts.iter().all(|host| known.contains(host)), "{known:?}");
        let other = Identity::node("shop", "peer-2").expect("a legal name");
        assert!(authority.hosts_of(&other, folder.path(), "peer-1").is_empty());
        let pem = fs::read_to_string(&files.cert).expect("it was written");
        let left = facts(&files.cert, &pem).expect("it can be read").remaining(SystemTime::now());
        assert!(left > RENEW_BEFORE * 2, "{left:?}");
    }
}
