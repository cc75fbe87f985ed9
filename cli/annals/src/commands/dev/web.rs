//! The web listeners of a development cluster, and the admin key pair that they accept.
//!
//! Both are passed to the peer servers as flags, so that their files can start further servers and remain valid for
//! earlier releases. The pair is not replicated: it works at any cluster version, and `annals access export` cannot
//! carry it into another cluster.

use std::net::TcpListener;
use std::path::Path;

use annals_edn::Error;
use annals_peer_server::config::parse_pair;
use annals_transport::Settings;
use annals_transport::auth::keys::random_secret;

use super::Options;
use super::config::check_free;
use super::layout::{Layout, WEB_FILE};
use crate::args::DEV_LISTEN;

/// The address of the first web listener.
const DEFAULT_ADDRESS: &str = "127.0.0.1:7090";
const ANY_PORT: &str = "127.0.0.1:0";
const CONSOLE: &str = "web.console";
/// The file that holds the generated pair.
const PAIR_FILE: &str = "admin-pair";
/// The number of hexadecimal digits in a generated secret.
const SECRET_DIGITS: usize = 32;

/// What the peer servers need to serve HTTP clients.
pub struct Web {
    /// The address that the user chose for the first peer server.
    chosen: Option<String>,
    /// Its address if neither a flag nor its file has one.
    default: &'static str,
    /// Whether to turn the console on, unless a file sets it.
    adds_console: bool,
    key: String,
    secret: String,
}

impl Web {
    /// Chooses the address, and reads or creates the pair.
    pub fn prepare(layout: &Layout, options: &Options) -> Result<Web, Error> {
        if let Some(address) = &options.web {
            check_free(address, "--web")?;
        }
        // Only one process can have the default main address, so clusters that start together never compete.
        let is_first = options.listen == DEV_LISTEN && TcpListener::bind(DEFAULT_ADDRESS).is_ok();
        let (key, secret) = match &options.admin_pair {
            Some(pair) => parse_pair(pair)?,
            None => stored_pair(layout)?,
        };
        let default = if is_first { DEFAULT_ADDRESS } else { ANY_PORT };
        let sets_console = |set: &String| set.trim_start_matches("peer-server.").starts_with(CONSOLE);
        let adds_console = options.console && !options.sets.iter().any(sets_console);
        Ok(Web { chosen: options.web.clone(), default, adds_console, key, secret })
    }

    /// The flags of the peer server with this index, counted from 0, and this configuration file.
    pub fn flags(&self, index: usize, file: &Path) -> Result<Vec<String>, Error> {
        let settings = Settings::file(file)?;
        let is_in_file = settings.lookup("web.listen")?.is_some();
        let address = match (index, self.chosen.as_deref()) {
            (0, Some(chosen)) => Some(chosen),
            _ if is_in_file => None,
            (0, None) => Some(self.default),
            _ => Some(ANY_PORT),
        };
        let mut flags = vec![format!("auth.admin_pairs={},{}", self.key, self.secret)];
        flags.extend(address.map(|address| format!("web.listen={address}")));
        if self.adds_console && settings.lookup(CONSOLE)?.is_none() {
            flags.push(format!("{CONSOLE}=true"));
        }
        Ok(flags)
    }

    /// The pair as a bearer credential.
    pub fn bearer(&self) -> String {
        format!("{}:{}", self.key, self.secret)
    }

    /// Writes the URLs and the credential, for scripts.
    pub fn publish(&self, layout: &Layout, urls: &[String]) -> Result<(), Error> {
        let description = serde_json::json!({ "urls": urls, "key": self.bearer() });
        layout.write_private(WEB_FILE, &format!("{description:#}\n"))
    }
}

/// The pair of an earlier run, or else a new one.
fn stored_pair(layout: &Layout) -> Result<(String, String), Error> {
    let stored = std::fs::read_to_string(layout.at(PAIR_FILE)).unwrap_or_default();
    if let Ok(pair) = parse_pair(stored.trim_start_matches('\u{feff}')) {
        return Ok(pair);
    }
    let secret: String =
        random_secret()[..SECRET_DIGITS / 2].iter().map(|byte| format!("{byte:02x}")).collect();
    layout.write_private(PAIR_FILE, &format!("dev,{secret}\n"))?;
    Ok(("dev".to_owned(), secret))
}
