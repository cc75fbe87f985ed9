//! Generates the configuration files of a development cluster. Each is written once and may then be edited. Only the
//! addresses in a peer server's file and the paths of a moved directory are updated, and each such change is reported.

use std::fmt::Write;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};

use annals_edn::{Code, Error};
use annals_server::NonBlockingWriter;
use annals_transport::TlsFiles;
use tokio::net::TcpSocket;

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
    relocate(layout)?;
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

/// Rewrites the paths in the files of a directory that was moved or copied. A copy would otherwise write to the original.
fn relocate(layout: &Layout) -> Result<(), Error> {
    let Some((old, old_store)) = previous_location(layout) else { return Ok(()) };
    let opening = |directory: &Path| {
        let mut text = quoted(&directory.join(""));
        text.pop();
        text
    };
    let (new, store) = (absolute(&layout.at("."))?, toml::Value::from(layout.store()?).to_string());
    let files =
        |kind| (1..).map(move |n| layout.at(&format!("{kind}-{n}.toml"))).take_while(|file| file.exists());
    // The first transactor's file is last, so that the next start completes an interrupted change.
    for file in files("peer").chain(files("node").skip(1)).chain(files("node").take(1)) {
        let Ok(text) = std::fs::read_to_string(&file) else { continue };
        let text = old_store.iter().fold(text, |text, old| text.replace(&old.to_string(), &store));
        write(&file, &text.replace(&opening(&old), &opening(&new)))?;
    }
    let notice = format!("{}: changed the paths of its files from {}\n", new.display(), old.display());
    NonBlockingWriter::stderr().send(notice.as_bytes());
    Ok(())
}

/// The other directory in which `node-1.toml` was generated, and its store unless the user has chosen another.
fn previous_location(layout: &Layout) -> Option<(PathBuf, Option<toml::Value>)> {
    let table: toml::Table = std::fs::read_to_string(layout.at("node-1.toml")).ok()?.parse().ok()?;
    let (data, key) =
        (Path::new(table.get("data_dir")?.as_str()?), Path::new(table.get("tls")?.get("key")?.as_str()?));
    let old =
        data.parent().filter(|old| data.ends_with("node-1") && key.parent() == Some(&old.join("pki")))?;
    if !layout.at("node-1").exists() || old.canonicalize().ok() == layout.at(".").canonicalize().ok() {
        return None;
    }
    // The URL has a canonical path, which cannot be computed for a directory that is gone.
    let is_own = |store: &Path| match old.join("store").canonicalize() {
        Ok(own) => own == store,
        Err(_) => store.ends_with("store") && !store.exists(),
    };
    let is_own = |url: &&toml::Value| {
        url.as_str().and_then(|url| url.strip_prefix("file://")).is_some_and(|path| is_own(Path::new(path)))
    };
    Some((old.to_owned(), table.get("store").filter(is_own).cloned()))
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
    text.push_str("databases = [\"*\"]\n");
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

/// An address for a server that has yet to start.
///
/// Linux lets that server listen on a port that stays bound here, and assigns it to nobody else meanwhile. Other systems
/// would lock the server out too.
fn free_address() -> Result<String, Error> {
    let reserve = || {
        let holder = TcpSocket::new_v4()?;
        holder.set_reuseaddr(true)?;
        holder.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let address = holder.local_addr()?;
        if cfg!(target_os = "linux") {
            std::mem::forget(holder);
        }
        std::io::Result::Ok(address.to_string())
    };
    reserve().map_err(|error| Error::new(Code::Config, format!("cannot find a free port: {error}")))
}
