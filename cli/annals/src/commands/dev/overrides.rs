//! Applies `annals dev --set` to the servers, and divides one memory budget among them.
//!
//! A key applies to every server that has it, or to one kind of server if it has the prefix `transactor.` or
//! `peer-server.`. Without a prefix, `memory.limit` is the budget of the whole cluster.

use std::path::Path;

use annals_edn::{Code, Error};
use annals_store::MemoryConfig;
use annals_transactor::config::MIN_MEMORY_BYTES;
use annals_transport::Settings;
use annals_transport::secrets::shown;
use annals_transport::settings::{Kind, keys, nearest};

const MEMORY_LIMIT: &str = "memory.limit";
const SERVERS: [(Kind, &str); 2] = [(Kind::Transactor, "transactor."), (Kind::PeerServer, "peer-server.")];
/// The keys that connect the servers, which `annals dev` manages.
const MANAGED: [&str; 8] =
    ["auth.admin_pairs", "cluster_id", "id", "listen", "members", "node_id", "transactors", "web.listen"];
/// The default budget is half of the machine's memory, but a small machine contributes all of it up to this size.
const SMALL_MACHINE_BYTES: u64 = 2 << 30;

/// The `--set` flags of a development cluster.
pub struct Overrides {
    /// `KEY=VALUE`, with the kind of server that it applies to.
    flags: Vec<(Kind, String)>,
    /// The memory of all servers together.
    pub budget_bytes: u64,
}

impl Overrides {
    /// Parses the flags.
    ///
    /// # Errors
    /// `CONFIG` for a key that is unknown or cannot be set, and for an invalid memory limit.
    pub fn parse(sets: &[String]) -> Result<Overrides, Error> {
        let machine = MemoryConfig::default().limit_bytes();
        let budget_bytes = (machine / 2).max(machine.min(SMALL_MACHINE_BYTES));
        let mut overrides = Overrides { flags: Vec::new(), budget_bytes };
        for set in sets {
            match set.split_once('=') {
                Some((MEMORY_LIMIT, size)) => overrides.budget_bytes = budget(size)?,
                _ => overrides.flags.extend(route(set)?),
            }
        }
        Ok(overrides)
    }

    /// The settings of a server and the flags that produce them, which end with `managed`. Its memory limit is
    /// `share_bytes`, unless a flag or its file sets one.
    ///
    /// # Errors
    /// `FILE_NOT_FOUND`; `CONFIG` if the file is not valid TOML.
    pub fn apply(
        &self,
        kind: Kind,
        file: &Path,
        share_bytes: u64,
        managed: Vec<String>,
    ) -> Result<(Settings, Vec<String>), Error> {
        let settings = Settings::file(file)?;
        let share = format!("{MEMORY_LIMIT}={}", share_bytes.max(MIN_MEMORY_BYTES));
        let share = settings.lookup(MEMORY_LIMIT)?.is_none().then_some(share);
        let own = self.flags.iter().filter(|(of, _)| *of == kind).map(|(_, flag)| flag.clone());
        let flags: Vec<String> = share.into_iter().chain(own).chain(managed).collect();
        Ok((settings.with_flags(kind, &flags)?, flags))
    }
}

fn budget(size: &str) -> Result<u64, Error> {
    let limit = MemoryConfig { limit: size.parse().ok() }.limit.map(|limit| limit.as_u64());
    limit.filter(|bytes| *bytes >= 2 * MIN_MEMORY_BYTES).ok_or_else(|| {
        let least = (2 * MIN_MEMORY_BYTES) >> 20;
        let message = format!("--set {MEMORY_LIMIT}: '{size}' is not a size of at least {least} MiB");
        Error::new(Code::Config, message).hint("specify a unit, as in 4GiB").with("field", MEMORY_LIMIT)
    })
}

/// Returns the flag, without its prefix, for each kind of server that it applies to.
fn route(set: &str) -> Result<Vec<(Kind, String)>, Error> {
    let prefixed = SERVERS.iter().find_map(|(kind, prefix)| Some((*kind, set.strip_prefix(prefix)?)));
    let flag = prefixed.map_or(set, |(_, flag)| flag).to_owned();
    let key = flag.split_once('=').map_or(flag.as_str(), |(key, _)| key);
    let invalid = |message: String| Error::new(Code::Config, message).with("field", key);
    if MANAGED.contains(&key) {
        let error = invalid(format!("{key} cannot be set, because 'annals dev' manages it"));
        return Err(error.hint("use --listen, --web, --nodes and --peers to change addresses and servers"));
    }
    if prefixed.is_none() && ["health_listen", "advertise"].contains(&key) {
        let error = invalid(format!("the servers cannot share one {key} address"));
        return Err(error.hint(format!("use --set peer-server.{key}=… or --set transactor.{key}=…")));
    }
    let check = |kind| Settings::default().with_flags(kind, std::slice::from_ref(&flag)).map(|_| kind);
    let kinds = match prefixed {
        Some((kind, _)) => vec![check(kind)?],
        None if !flag.contains('=') => vec![check(Kind::Transactor)?],
        None => SERVERS.iter().filter_map(|(kind, _)| check(*kind).ok()).collect(),
    };
    if kinds.is_empty() {
        let known: Vec<_> = SERVERS.iter().flat_map(|(kind, _)| keys(*kind)).collect();
        let hint = match nearest(key, known.iter().map(|known| known.path.as_str())) {
            Some(near) => format!("did you mean {near}?"),
            None => "'annals config init' lists every key".to_owned(),
        };
        let key = shown(key);
        let message = format!("neither a transactor nor a peer server has a key {key}");
        return Err(Error::new(Code::Config, message).with("field", key).hint(hint));
    }
    Ok(kinds.into_iter().map(|kind| (kind, flag.clone())).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(sets: &[&str]) -> Result<Overrides, Error> {
        Overrides::parse(&sets.iter().map(ToString::to_string).collect::<Vec<_>>())
    }

    #[test]
    fn a_key_reaches_the_servers_that_have_it() {
        let sets = ["memory.limit=3GiB", "cache.disk=1", "limits.rows=2", "transactor.health_listen=a:1"];
        let overrides = parse(&sets).unwrap();
        assert_eq!(overrides.budget_bytes, 3 << 30);
        let file = tempfile::NamedTempFile::new().unwrap();
        let flags = |kind| overrides.apply(kind, file.path(), 1 << 30, Vec::new()).unwrap().1;
        assert_eq!(flags(Kind::Transactor), ["memory.limit=1073741824", "cache.disk=1", "health_listen=a:1"]);
        std::fs::write(file.path(), "memory.limit = '2GiB'").unwrap();
        assert_eq!(flags(Kind::PeerServer), ["cache.disk=1", "limits.rows=2"], "the file's limit applies");
    }

    #[test]
    fn an_invalid_flag_gets_a_hint() {
        for (set, hint) in [
            ("limits.rowz=1", "did you mean limits.rows?"),
            ("limits.rows", "KEY=VALUE"),
            ("peer-server.index.max_bytes=1", "lists every key"),
            ("listen=a:1", "--listen"),
            ("health_listen=a:1", "peer-server.health_listen"),
            ("memory.limit=4", "4GiB"),
            ("memory.limit=much", "4GiB"),
        ] {
            let error = parse(&[set]).err().unwrap();
            assert!(error.hint_text().unwrap().contains(hint), "{set}: {error:?}");
        }
    }
}
