//! A corrupt or missing segment affects only its database, which recovers completely when the file is back.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;

use annals_db::segment::Kind;
use annals_suite::harness::{
    Folder, PATIENCE, Process, errors, files, free_addresses, one_line, printed, wait_until,
};

use crate::excisions::{create_with_secret, is_in_log, with_secret};

const THREE_NODES: [&str; 2] = ["--nodes", "3"];
const COUNT: &str = "[:find (count ?p) . :where [?p :parcel/no]]";
const SCHEMA: &str =
    "[{:db/ident :parcel/no :db/valueType :db.type/long :db/cardinality :db.cardinality/one}]";

#[derive(Clone, Copy)]
enum Fault {
    FlippedBit,
    Truncated,
    Empty,
    Missing,
    IoError,
}

/// The intact content of segment files.
struct Originals(Vec<(PathBuf, Vec<u8>)>);

impl Originals {
    fn put_back(&self) {
        for (path, bytes) in &self.0 {
            let draft = path.with_extension("draft");
            std::fs::write(&draft, bytes)
                .and_then(|()| std::fs::rename(draft, path))
                .expect("it is writable");
        }
    }

    fn are_back(&self) -> bool {
        self.0.iter().all(|(path, bytes)| std::fs::read(path).is_ok_and(|found| found == *bytes))
    }
}

/// Creates a database with one indexed parcel.
async fn create_indexed(folder: &Folder, name: &str) {
    folder.create(name, &format!("{SCHEMA} [{{:parcel/no 1}}]"));
    folder.client().checkpoint(name, PATIENCE).await.expect("it is indexed");
}

/// The segments of one kind that the database `name` has written to `store`, once that has its root.
fn segments(folder: &Folder, store: &str, name: &str, kind: Kind) -> Originals {
    let store = folder.path().join(store);
    let incarnation = || {
        let names = files(store.join("databases"));
        let file = names.iter().find(|file| file.extension().is_some_and(|it| it == name))?;
        u128::from_str_radix(file.file_stem()?.to_str()?, 16).ok()
    };
    wait_until("the root is registered", || store.join("databases").exists() && incarnation().is_some());
    let writer = incarnation().expect("it was found").to_le_bytes();
    let read = files(store.join("seg"))
        .into_iter()
        .filter_map(|file| Some((file.clone(), std::fs::read(file).ok()?)));
    let found =
        Vec::from_iter(read.filter(|(_, bytes)| bytes.get(8..24) == Some(&writer) && bytes[5] == kind as u8));
    assert!(!found.is_empty(), "{name} has no segment of the kind {kind:?}");
    Originals(found)
}

fn inject(originals: &Originals, fault: Fault) {
    for (path, bytes) in &originals.0 {
        std::fs::remove_file(path).expect("the store is writable");
        let (middle, mut flipped) = (bytes.len() / 2, bytes.clone());
        flipped[middle] ^= 1;
        let injected = match fault {
            Fault::FlippedBit => std::fs::write(path, flipped),
            Fault::Truncated => std::fs::write(path, &bytes[..middle]),
            Fault::Empty => std::fs::write(path, []),
            Fault::Missing => Ok(()),
            // Nothing is mapped at address 0, so a read fails with EIO.
            Fault::IoError if cfg!(target_os = "linux") => std::os::unix::fs::symlink("/proc/self/mem", path),
            Fault::IoError => Ok(()),
        };
        injected.expect("the store is writable");
    }
}

/// Waits until a command fails with `DATA_LOSS` and the name of the database.
#[track_caller]
fn await_loss(folder: &Folder, arguments: &[&str], input: &str) {
    let named = format!("database '{}' has lost segment", arguments[1]);
    wait_until(&format!("{arguments:?} reports the loss"), || {
        let message = one_line(&errors(&folder.run(arguments, input)));
        message.contains("DATA_LOSS") && message.contains(&named)
    });
}

/// Waits until a database accepts a transaction, and checks that it then has `parcels`.
#[track_caller]
fn await_recovery(folder: &Folder, name: &str, parcels: usize) {
    wait_until("it accepts writes", || folder.run(&["transact", name], "[{:parcel/no 0}]").status.success());
    wait_until("it has all parcels", || {
        printed(&folder.output(&["query", name, COUNT])).trim() == parcels.to_string()
    });
}

/// Gives servers that `annals dev` has configured a port for probes each.
fn add_probe_ports<const N: usize>(folder: &Folder, servers: [&str; N]) -> [String; N] {
    let addresses = free_addresses::<N>();
    for (server, address) in servers.iter().zip(&addresses) {
        let file = format!("{server}.toml");
        folder.write(&file, format!("health_listen = {address:?}\n{}", folder.read(&file)));
    }
    addresses
}

fn health_report(address: &str) -> String {
    let (mut stream, mut response) = (TcpStream::connect(address).expect("it listens"), String::new());
    write!(stream, "GET /readyz?verbose HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")
        .expect("it reads");
    stream.read_to_string(&mut response).expect("it responds");
    response
}

/// Starts three members with stores of their own.
fn start_with_own_stores(index_settings: &str) -> (Folder, Process) {
    let folder = Folder::empty();
    assert_eq!(folder.dev(&THREE_NODES).terminate(), Some(0));
    for member in ["node-1", "node-2", "node-3"] {
        folder.use_own_store(member, &format!("[index]\n{index_settings}"));
    }
    folder.use_own_store("peer-1", "");
    let dev = folder.dev(&THREE_NODES);
    (folder, dev)
}

fn segments_of_members(folder: &Folder, name: &str, kind: Kind) -> [Originals; 3] {
    [1, 2, 3].map(|member| segments(folder, &format!("node-{member}/store"), name, kind))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_kind_of_damage_fails_only_its_database_until_the_file_is_back() {
    let cases = [
        ("a", Kind::Root, Fault::FlippedBit),
        ("b", Kind::Root, Fault::Missing),
        ("c", Kind::Root, Fault::IoError),
        ("d", Kind::Schema, Fault::Truncated),
        ("e", Kind::Leaf, Fault::Empty),
        ("f", Kind::LogLeaf, Fault::FlippedBit),
    ];
    let folder = Folder::empty();
    assert_eq!(folder.dev(&[]).terminate(), Some(0));
    let probes = add_probe_ports(&folder, ["node-1", "peer-1"]);
    let dev = folder.dev(&[]);
    for name in cases.map(|(name, ..)| name).into_iter().chain(["intact"]) {
        create_indexed(&folder, name).await;
    }
    cases.iter().for_each(|(name, ..)| drop(folder.transact(name, "[{:parcel/no 2}]")));
    dev.kill();
    let originals = cases.map(|(name, kind, _)| segments(&folder, "store", name, kind));
    originals.iter().zip(cases).for_each(|(files, (.., fault))| inject(files, fault));

    let _dev = folder.dev(&[]);
    folder.transact("intact", "[{:parcel/no 2}]");
    folder.fails("backup --all backup", "DATA_LOSS");
    assert_eq!(folder.store("backup").ok(&["query", "intact", COUNT]).trim(), "2");
    for (name, kind, _) in cases {
        let read = if kind == Kind::LogLeaf { vec!["log", name] } else { vec!["query", name, COUNT] };
        await_loss(&folder, &read, "");
        await_loss(&folder, &["transact", name], "[{:parcel/no 3}]");
    }
    for probe in &probes {
        wait_until("it names them", || {
            health_report(probe).contains("databases 'a', 'b', 'c', 'd', 'e', 'f' have")
        });
        assert!(health_report(probe).starts_with("HTTP/1.1 200"));
    }

    originals.iter().for_each(Originals::put_back);
    cases.iter().for_each(|(name, ..)| await_recovery(&folder, name, 3));
    probes.iter().for_each(|probe| wait_until("the note ends", || !health_report(probe).contains("corrupt")));
    folder.ok("backup --all backup");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_root_blocks_no_excision_and_its_unindexed_transactions_reach_a_new_member() {
    let (folder, dev) = start_with_own_stores("retain_seconds = 1");
    create_indexed(&folder, "south").await;
    let roots = segments_of_members(&folder, "south", Kind::Root);
    folder.transact("south", "[{:parcel/no 2}] [{:parcel/no 3}]");
    let excision = create_with_secret(&folder);
    folder.client().checkpoint("people", PATIENCE).await.expect("it is indexed");
    dev.kill();
    roots.iter().for_each(|root| inject(root, Fault::FlippedBit));

    let dev = folder.dev(&THREE_NODES);
    await_loss(&folder, &["transact", "south"], "[{:parcel/no 4}]");
    assert!(is_in_log(&folder, "1"));
    folder.transact("people", &excision);
    for member in ["node-1", "node-2", "node-3"] {
        wait_until("no file has the excised data", || with_secret(&folder.path().join(member)).is_empty());
    }
    dev.kill();

    std::fs::rename(folder.file("node-3"), folder.file("lost-disk")).expect("the directory is writable");
    let _dev = folder.dev(&THREE_NODES);
    let client = folder.client();
    let lead = async {
        while !client.status().await.is_ok_and(|status| status.leader_id == 3) {
            drop(client.transfer_leader(3).await);
        }
    };
    tokio::time::timeout(PATIENCE, lead).await.expect("the new member becomes the leader");
    await_loss(&folder, &["transact", "south"], "[{:parcel/no 4}]");
    roots[0].put_back();
    await_recovery(&folder, "south", 4);
    wait_until("the other members have repaired it", || roots[1].are_back());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_that_refers_to_a_lost_leaf_holds_up_no_other_index_job() {
    let (folder, _dev) = start_with_own_stores("");
    let texts = String::from_iter((0..300).map(|n| format!("[{{:db/doc \"{}\"}}]", random_text(n))));
    folder.create("south", &format!("{SCHEMA} [{{:parcel/no 1}}] {texts}"));
    folder.client().checkpoint("south", PATIENCE).await.expect("it is indexed");
    let (mut leaves, first) = (segments_of_members(&folder, "south", Kind::LogLeaf), random_text(0));
    for Originals(files) in &mut leaves {
        // The next job does not read the leaf with the first transaction.
        files.retain(|(_, bytes)| bytes.windows(64).any(|part| part == &first.as_bytes()[..64]));
        assert_eq!(files.len(), 1);
    }
    leaves.iter().for_each(|leaf| inject(leaf, Fault::Missing));
    folder.transact("south", "[{:parcel/no 2}]");
    folder.create("north", &format!("{SCHEMA} [{{:parcel/no 1}}]"));
    folder.fails("backup --all backup", "database 'south' has lost segment");
    assert_eq!(folder.store("backup").ok(&["query", "north", COUNT]).trim(), "1");
    leaves[2].put_back();
    await_recovery(&folder, "south", 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_root_is_replaced_while_the_log_has_its_transactions() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    folder.create("pins-the-log", SCHEMA);
    create_indexed(&folder, "south").await;
    dev.kill();
    inject(&segments(&folder, "store", "south", Kind::Root), Fault::Missing);
    let _dev = folder.dev(&[]);
    wait_until("it is readable", || printed(&folder.output(&["query", "south", COUNT])).trim() == "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_root_is_replaced_if_the_only_member_with_a_copy_stays_down() {
    let (folder, dev) = start_with_own_stores("");
    folder.create("pins-the-log", SCHEMA);
    create_indexed(&folder, "south").await;
    let roots = segments_of_members(&folder, "south", Kind::Root);
    let listen = format!("listen={}", folder.profile().endpoints[0]);
    dev.kill();
    roots[..2].iter().for_each(|root| inject(root, Fault::Missing));
    let _servers = std::thread::scope(|scope| {
        let shell = folder.shell();
        let start = |(name, settings): (&str, &[&str])| {
            let (shell, arguments) = (shell.clone(), folder.server_arguments(name, settings));
            scope.spawn(move || shell.start(&arguments))
        };
        [("node-1", &[][..]), ("node-2", &[]), ("peer-1", &[listen.as_str()])]
            .map(start)
            .map(|started| started.join().expect("it starts"))
    });
    await_recovery(&folder, "south", 2);
    assert!(!roots[0].are_back() && !roots[1].are_back());
}

/// A string that does not compress.
fn random_text(seed: u64) -> String {
    let mut random = fastrand::Rng::with_seed(seed);
    String::from_iter((0..2_000).map(|_| random.alphanumeric()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_database_is_repaired_from_a_backup_or_replaced() {
    let folder = Folder::empty();
    let dev = folder.dev(&[]);
    for name in ["repaired", "replaced"] {
        create_indexed(&folder, name).await;
    }
    folder.ok("backup --all backup");
    folder.transact("repaired", "[{:parcel/no 2}]");
    folder.transact("replaced", "[{:parcel/no 2}]");
    folder.client().checkpoint("replaced", PATIENCE).await.expect("it is indexed");
    dev.kill();
    for name in ["repaired", "replaced"] {
        inject(&segments(&folder, "store", name, Kind::Root), Fault::FlippedBit);
    }

    let dev = folder.dev(&[]);
    await_loss(&folder, &["query", "repaired", COUNT], "");
    folder.ok("restore backup repaired --as scratch");
    folder.ok("db delete scratch");
    await_recovery(&folder, "repaired", 3);

    await_loss(&folder, &["query", "replaced", COUNT], "");
    folder.ok("db delete replaced");
    dev.kill();
    let _dev = folder.dev(&[]);
    folder.ok("restore backup replaced");
    assert_eq!(folder.ok(&["query", "replaced", COUNT]).trim(), "1");
}
