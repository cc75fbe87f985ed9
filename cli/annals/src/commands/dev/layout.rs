//! The layout of the data directory of `annals dev`, and the lock that excludes a second process.
//!
//! ```text
//! DIR/lock             held while running
//! DIR/profile.toml     exists while the servers are ready
//! DIR/web.json         likewise: the URLs of the web listeners, and a credential for them
//! DIR/admin-pair       that credential, as `key,secret`
//! DIR/audit.log        the audit log of a single process
//! DIR/pki/             the CA and the certificates
//! DIR/store/           segments and roots, shared by all processes
//! DIR/NAME.toml        configuration of a process
//! DIR/NAME/            data of a transactor
//! DIR/NAME.log         log of a child process
//! ```

use std::fs::{File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use annals_client::{Client, Profile};
use annals_edn::{Code, Error};
use annals_transport::auth::identity::Role;
use annals_transport::{Authority, Identity, TlsFiles};

/// The cluster id of every development cluster.
pub const CLUSTER: &str = "annals-dev";

/// The file that describes the web listeners.
pub const WEB_FILE: &str = "web.json";

/// A locked data directory.
pub struct Layout {
    data: PathBuf,
    authority: Authority,
    client: TlsFiles,
    /// Locked until it is dropped.
    _lock: File,
}

impl Layout {
    /// Creates the directory if necessary, locks it, and prepares the certificates.
    ///
    /// # Errors
    /// `DATA_DIR_LOCKED` while another process uses it; `STORAGE`, `CONFIG`.
    pub fn open(data: &Path) -> Result<Layout, Error> {
        let storage = |error: io::Error| {
            Error::new(Code::Storage, format!("cannot use {} as the data directory: {error}", data.display()))
        };
        annals_store::make_folder(data).map_err(storage)?;
        let lock = File::create(data.join("lock")).map_err(storage)?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(Error::new(
                    Code::DataDirLocked,
                    format!("{} is in use by another process", data.display()),
                )
                .hint("stop that process, or choose another directory with --data DIR"));
            }
            Err(TryLockError::Error(error)) => return Err(storage(error)),
        }
        let pki = data.join("pki");
        let authority = Authority::open_or_create(&pki, CLUSTER)?;
        let identity = Identity::client(CLUSTER, "dev", &[Role::Admin])?;
        let client = authority.ensure(&identity, &[], &pki, "client")?;
        let layout = Layout { data: data.to_path_buf(), authority, client, _lock: lock };
        layout.remove_profile();
        Ok(layout)
    }

    /// A path inside the directory.
    pub fn at(&self, name: &str) -> PathBuf {
        self.data.join(name)
    }

    /// Replaces a file atomically with one that only this user can read.
    pub fn write_private(&self, name: &str, text: &str) -> Result<(), Error> {
        let path = self.at(name);
        let written = tempfile::NamedTempFile::new_in(&self.data).and_then(|mut file| {
            file.write_all(text.as_bytes())?;
            file.persist(&path).map(drop).map_err(|error| error.error)
        });
        written
            .map_err(|error| Error::new(Code::Storage, format!("cannot write {}: {error}", path.display())))
    }

    /// The certificate of a process, issued or renewed if necessary.
    pub fn node(&self, name: &str) -> Result<TlsFiles, Error> {
        let identity = Identity::node(CLUSTER, name)?;
        self.authority.ensure(&identity, &[], &self.data.join("pki"), name)
    }

    /// A new certificate for a process that is also reached at `hosts`.
    pub fn issue(&self, name: &str, hosts: &[String]) -> Result<TlsFiles, Error> {
        self.authority.issue(&Identity::node(CLUSTER, name)?, hosts, &self.data.join("pki"), name)
    }

    /// The URL of the shared store.
    pub fn store(&self) -> Result<String, Error> {
        let directory = self.data.join("store");
        annals_store::make_private_folder(&directory)
            .and_then(|()| directory.canonicalize())
            .map(|directory| format!("file://{}", directory.display()))
            .map_err(|error| {
                Error::new(Code::Storage, format!("cannot create {}: {error}", directory.display()))
            })
    }

    /// Where the profile is written.
    pub fn profile_file(&self) -> PathBuf {
        self.data.join("profile.toml")
    }

    /// The profile of this cluster, its paths relative to the data directory.
    pub fn profile(&self, endpoints: Vec<String>, transactors: Vec<String>) -> Profile {
        let relative = |path: &Path| path.strip_prefix(&self.data).unwrap_or(path).to_path_buf();
        Profile {
            endpoints,
            transactors,
            ca: relative(&self.client.ca),
            cert: relative(&self.client.cert),
            key: relative(&self.client.key),
        }
    }

    /// A client with the admin certificate, regardless of `ANNALS_ACCESS_KEY`.
    pub fn client(&self, endpoints: Vec<String>, transactors: Vec<String>) -> Result<Client, Error> {
        let TlsFiles { ca, cert, key } = self.client.clone();
        Client::new(&Profile { endpoints, transactors, ca, cert, key })
    }

    /// Removes the profile and the list of URLs, to indicate that the servers are not ready.
    pub fn remove_profile(&self) {
        let _ = std::fs::remove_file(self.profile_file());
        let _ = std::fs::remove_file(self.at(WEB_FILE));
    }
}
