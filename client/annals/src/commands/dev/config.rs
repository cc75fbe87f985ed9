//! Generates the configuration files of a development cluster. Each is written once and may then be edited. Only the
//! addresses in a peer server's file and the paths of a moved directory are updated, and each such change is reported.

use std::fmt::Write;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};
use annals_transport::{NonBlockingWriter, TlsFiles};

use super::layout::{CLUSTER, Layout};

/// A process of the cluster: its name, configuration file and listen address.
#[derive(Clone)]
pub struct Member {
    pub name: String,
    pub config: PathBuf,
    pub address: String,
}

/// The transactors `node-1` to `node-COUNT`.
pub fn transactors(layout: &Layout, count: u16) -> Result<Vec<Member>, Error> {
    let mut members = Vec::new();
    for n in 1..=count {
        let name = format!("node-{n}");
        let config = layout.at(&format!("{name}.toml"));
        let address = match listen_of(&config)? {
            Some(address) => address,
            None => free_address()?,
        };
        members.push(Member { name, config, address });
    }
    for (at, member) in members.iter().enumerate() {
        let tls = layout.node(&member.name)?;
        if member.config.exists() {
            remove_fixed_cache(&member.config)?;
            relocate(layout, &member.config)?;
        } else {
            write(&member.config, &transactor(layout, at + 1, member, &members, &tls)?)?;
        }
    }
    Ok(members)
}

/// The peer servers `peer-1` to `peer-COUNT`. The first one listens on `listen`.
pub fn peers(
    layout: &Layout,
    count: u16,
    listen: &str,
    transactors: &[String],
) -> Result<Vec<Member>, Error> {
    let mut members = Vec::new();
    for n in 1..=count {
        let name = format!("peer-{n}");
        let config = layout.at(&format!("{name}.toml"));
        let address = match (n, listen_of(&config)?) {
            (1, _) => listen.to_string(),
            (_, Some(address)) => address,
            (_, None) => free_address()?,
        };
        let tls = layout.node(&name)?;
        let member = Member { name, config, address };
        if member.config.exists() {
            remove_fixed_cache(&member.config)?;
            relocate(layout, &member.config)?;
            update(&member.config, "listen", &member.address.as_str().into())?;
            update(&member.config, "transactors", &transactors.to_vec().into())?;
        } else {
            write(&member.config, &peer(layout, &member, transactors, &tls)?)?;
        }
        members.push(member);
    }
    Ok(members)
}

/// Sets the value of a top-level key, and leaves the rest of the file unchanged. An invalid file is left for its server
/// to report.
fn update(file: &Path, key: &str, value: &toml::Value) -> Result<(), Error> {
    let Ok(mut text) = std::fs::read_to_string(file) else { return Ok(()) };
    let span = toml::de::DeTable::parse(&text).ok().and_then(|table| {
        table.get_ref().iter().find(|(name, _)| name.get_ref() == key).map(|(_, value)| value.span())
    });
    let differs = |span: &std::ops::Range<usize>| text[span.clone()].parse().ok().as_ref() != Some(value);
    let Some(span) = span.filter(differs) else { return Ok(()) };
    let notice = format!("{}: changed {key} from {} to {value}\n", file.display(), &text[span.clone()]);
    NonBlockingWriter::stderr().send(notice.as_bytes());
    text.replace_range(span, &value.to_string());
    write(file, &text)
}

/// Removes the cache size that earlier releases wrote into every file, so that it follows the memory budget.
fn remove_fixed_cache(file: &Path) -> Result<(), Error> {
    const GENERATED: &str = "\n[cache]\nmemory = \"512MiB\"\n\n[tls]\n";
    let text = std::fs::read_to_string(file).unwrap_or_default();
    if !text.contains(GENERATED) {
        return Ok(());
    }
    let notice = format!("{}: removed the cache size that an earlier release generated\n", file.display());
    NonBlockingWriter::stderr().send(notice.as_bytes());
    write(file, &text.replacen(GENERATED, "\n[tls]\n", 1))
}

/// Rewrites the paths in a file that was generated in another directory. A copy would otherwise write to the original.
fn relocate(layout: &Layout, file: &Path) -> Result<(), Error> {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    let Ok(table) = text.parse::<toml::Table>() else { return Ok(()) };
    let pki = table.get("tls").and_then(|tls| Path::new(tls.get("key")?.as_str()?).parent());
    let Some(old) = pki.filter(|pki| pki.is_absolute() && pki.ends_with("pki")).and_then(Path::parent) else {
        return Ok(());
    };
    let new = absolute(&layout.at("."))?;
    // Keys of the user's own are not in a generated directory.
    let is_generated = !old.exists() || old.join("node-1.toml").exists();
    if !is_generated || old.canonicalize().ok() == new.canonicalize().ok() {
        return Ok(());
    }
    let notice = format!("{}: changed the paths in {} to this directory\n", file.display(), old.display());
    NonBlockingWriter::stderr().send(notice.as_bytes());
    let opening = |directory: &Path| {
        let mut text = quoted(&directory.join(""));
        text.pop();
        text
    };
    write(file, &text.replace(&opening(old), &opening(&new)))?;
    let old_store =
        format!("file://{}", old.canonicalize().as_deref().unwrap_or(old).join("store").display());
    match table.get("store").and_then(toml::Value::as_str) == Some(&old_store) {
        true => update(file, "store", &layout.store()?.into()),
        false => Ok(()),
    }
}

/// The `listen` of an existing configuration.
fn listen_of(config: &Path) -> Result<Option<String>, Error> {
    let Ok(text) = std::fs::read_to_string(config) else { return Ok(None) };
    let listen = text.lines().find_map(|line| line.strip_prefix("listen = "));
    match listen {
        Some(listen) => Ok(Some(listen.trim_matches('"').to_string())),
        None => Err(Error::new(Code::Config, format!("{} does not set 'listen'", config.display()))),
    }
}

fn transactor(
    layout: &Layout,
    id: usize,
    member: &Member,
    members: &[Member],
    tls: &TlsFiles,
) -> Result<String, Error> {
    let mut text = String::new();
    let data = absolute(&layout.at(&member.name))?;
    let _ = writeln!(text, "cluster_id = \"{CLUSTER}\"");
    let _ = writeln!(text, "node_id = {id}");
    let _ = writeln!(text, "data_dir = {}", quoted(&data));
    let _ = writeln!(text, "listen = \"{}\"", member.address);
    let _ = writeln!(text, "store = \"{}\"", layout.store()?);
    let _ = writeln!(text, "bootstrap = {}", id == 1);
    // On a single host, it is safe for a member with an empty data directory to rejoin automatically.
    let _ = writeln!(text, "rejoin = true");
    text.push_str("members = [\n");
    for (at, member) in members.iter().enumerate() {
        let _ = writeln!(text, "    {{ id = {}, addr = \"{}\" }},", at + 1, member.address);
    }
    text.push_str("]\n");
    tls_section(&mut text, tls)?;
    Ok(text)
}

fn peer(layout: &Layout, member: &Member, transactors: &[String], tls: &TlsFiles) -> Result<String, Error> {
    let mut text = String::new();
    let list: Vec<String> = transactors.iter().map(|address| format!("\"{address}\"")).collect();
    let _ = writeln!(text, "cluster_id = \"{CLUSTER}\"");
    let _ = writeln!(text, "id = \"{}\"", member.name);
    let _ = writeln!(text, "listen = \"{}\"", member.address);
    let _ = writeln!(text, "transactors = [{}]", list.join(", "));
    let _ = writeln!(text, "store = \"{}\"", layout.store()?);
    tls_section(&mut text, tls)?;
    Ok(text)
}

fn tls_section(text: &mut String, tls: &TlsFiles) -> Result<(), Error> {
    text.push_str("\n[tls]\n");
    for (key, path) in [("ca", &tls.ca), ("cert", &tls.cert), ("key", &tls.key)] {
        let _ = writeln!(text, "{key} = {}", quoted(&absolute(path)?));
    }
    Ok(())
}

fn absolute(path: &Path) -> Result<PathBuf, Error> {
    std::path::absolute(path).map_err(|error| {
        Error::new(Code::Config, format!("cannot resolve {} to an absolute path: {error}", path.display()))
    })
}

fn quoted(path: &Path) -> String {
    toml::Value::String(path.display().to_string()).to_string()
}

fn write(file: &Path, text: &str) -> Result<(), Error> {
    std::fs::write(file, text)
        .map_err(|error| Error::new(Code::Storage, format!("{} cannot be written: {error}", file.display())))
}

/// Rejects an address that is in use, before anything is started. `flag` changes it.
pub fn check_free(listen: &str, flag: &str) -> Result<(), Error> {
    TcpListener::bind(listen).map(drop).map_err(|error| {
        Error::new(Code::Config, format!("cannot listen on {listen}: {error}"))
            .hint(format!("choose another address with {flag} HOST:PORT; port 0 selects a free port"))
    })
}

/// An address that is currently free. If another process binds it first, the child reports the error.
fn free_address() -> Result<String, Error> {
    TcpListener::bind("127.0.0.1:0")
        .and_then(|listener| listener.local_addr())
        .map(|address| address.to_string())
        .map_err(|error| Error::new(Code::Config, format!("cannot find a free port: {error}")))
}
