//! `--store`: the client that runs in this process, and the commands that accept it.

use annals_client::{Client, Profile};
use annals_edn::{Code, Error};
use annals_operations::backup::{blocking, location};
use annals_peer::Peer;
use annals_peer_server::server::in_process;
use annals_store::Location;
use annals_transport::TlsIdentity;
use annals_wire::v1::TimePoint;
use annalsdb::Config;

use super::backup::CLUSTER;
use crate::args::{Arguments, Command, DbCommand, StoreCommand};

/// The client of `--store`, if the command uses one. With `--profile`, it is also a peer of that cluster.
pub async fn client(arguments: &Arguments) -> Result<Option<Client>, Error> {
    let Some((first, others)) = arguments.store.split_first() else { return Ok(None) };
    // These open the store themselves.
    if matches!(
        arguments.command,
        Command::Publish(_)
            | Command::Reindex(_)
            | Command::Backup(_)
            | Command::Restore(_)
            | Command::Fork(_)
    ) {
        return Ok(None);
    }
    if needs_cluster(&arguments.command) {
        return Err(Error::new(Code::Config, "this command works on a cluster, so it does not accept --store")
            .hint("to back up a store, run 'annals clone FROM TO'; to load it into a cluster, 'annals restore FROM DATABASE'"));
    }
    if arguments.profile.is_some() && !accepts_both(&arguments.command) {
        return Err(Error::new(Code::Config, "this command accepts --profile or --store, but not both")
            .hint("only commands that read data can join a cluster with a store"));
    }
    // A store is opened on first use, so a misspelled one among several would go unnoticed.
    if arguments.profile.is_some() || !others.is_empty() {
        let stores = arguments.store.clone();
        blocking(move || stores.iter().try_for_each(|store| location::open_store(store).map(drop))).await?;
    }
    if let (None, [], Some((database, as_of))) = (&arguments.profile, others, past_read(&arguments.command)) {
        let peer = Peer::standalone(&[Location::from_argument(first)?.url()])?;
        peer.stores().inspect(|stores| stores.read_only_as_of(database, as_of));
        return Client::in_process(in_process(peer, &TlsIdentity::none())?, None).map(Some);
    }
    let config = match arguments.profile.as_deref() {
        Some(profile) => Config::peer(Profile::find(Some(profile))?).with_store(first)?,
        None => Config::standalone(first)?,
    };
    let config = others.iter().try_fold(config, |config, store| config.with_store(store))?;
    config.connect().await.map(Some)
}

/// The database and the `--as-of` of a command that reads only the past.
fn past_read(command: &Command) -> Option<(&str, TimePoint)> {
    let (database, view) = match command {
        Command::Query(it) => (&it.request.database, &it.request.view),
        Command::Explain(it) => (&it.request.database, &it.request.view),
        Command::Pull(it) => (&it.database, &it.view),
        Command::Entity(it) => (&it.database, &it.view),
        Command::Datoms(it) => (&it.database, &it.view),
        Command::IndexRange(it) => (&it.database, &it.view),
        Command::IndexPull(it) => (&it.database, &it.view),
        Command::Log(it) => (&it.database, &it.view),
        Command::Db { command: DbCommand::Stats { name, view, .. } } => (name, view),
        _ => return None,
    };
    Some((database, view.as_of?))
}

fn needs_cluster(command: &Command) -> bool {
    match command {
        Command::Cluster { .. } => true,
        Command::Clone(clone) => clone.from == CLUSTER,
        Command::Follow(follow) => follow.from == CLUSTER,
        Command::Store { command: StoreCommand::Move { from, .. } } => from == CLUSTER,
        _ => false,
    }
}

/// Any other command would leave it unclear whether it changes the cluster or the store.
fn accepts_both(command: &Command) -> bool {
    matches!(
        command,
        Command::Query(_)
            | Command::Explain(_)
            | Command::Pull(_)
            | Command::Entity(_)
            | Command::Datoms(_)
            | Command::IndexRange(_)
            | Command::IndexPull(_)
            | Command::Log(_)
            | Command::Diff(_)
            | Command::Export(_)
            | Command::Repl(_)
            | Command::Db { command: DbCommand::List | DbCommand::Stats { .. } }
    )
}
