//! The partial faults, their targets and what is expected of each.

use std::time::Duration;

use crate::cluster::{Servers, Setup};
use crate::fault::{Damage, Fault};
use crate::names::Lookups;
use crate::network::Machine;
use crate::scenario::Roles;
use crate::shim::Io;
use crate::wire::Wire;
use Target::{All, Follower, Leader, Peer};

/// The server that has a fault.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Target {
    Leader,
    Follower,
    Peer,
    /// Something that all servers depend on.
    All,
}

/// What must happen while a fault persists.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Expected {
    /// Requests and index jobs succeed again. The fault lasts at least this long, because its effects can be late.
    Recovery(Duration),
    /// No server can do better than another, so for this long nothing moves.
    Stability(Duration),
    /// No election and no unready server, on saturated cores and during imports.
    Health,
}

/// One kind of fault.
struct Row {
    name: &'static str,
    /// The faults for a target.
    faults: fn(&Roles, Machine) -> Vec<Fault>,
    targets: &'static [Target],
    etcd_targets: &'static [Target],
    /// Whether the servers must share a store, or must not.
    shares_store: Option<bool>,
    expected: Expected,
    /// Whether the target may stay unready.
    impairs_target: bool,
    /// Whether the leader must stay, even if it is the target.
    keeps_leader: bool,
    rounds: usize,
}

const TRANSACTORS: &[Target] = &[Leader, Follower];
const SERVERS: &[Target] = &[Leader, Follower, Peer];
/// Less than the hour by which certificates are backdated.
const CLOCK_ERROR_SECONDS: i64 = 600;
const RECOVERY: Expected = Expected::Recovery(Duration::from_secs(8));
/// Longer than the 30 s after which a store counts as failed.
const OUTAGE: Expected = Expected::Stability(Duration::from_secs(40));

const fn row(name: &'static str, faults: fn(&Roles, Machine) -> Vec<Fault>) -> Row {
    Row {
        name,
        faults,
        targets: SERVERS,
        etcd_targets: &[],
        shares_store: None,
        expected: RECOVERY,
        impairs_target: true,
        keeps_leader: false,
        rounds: 1,
    }
}

impl Row {
    const fn on(self, targets: &'static [Target]) -> Row {
        Row { targets, ..self }
    }

    const fn with_etcd(self, etcd_targets: &'static [Target]) -> Row {
        Row { etcd_targets, ..self }
    }

    const fn with_ready_target(self) -> Row {
        Row { impairs_target: false, ..self }
    }

    /// A peer server reads from a disk only if it shares the store.
    const fn on_peer_with_store(self) -> Row {
        Row { shares_store: Some(true), ..self.on(&[Peer]) }
    }

    const fn on_shared_store(self, expected: Expected) -> Row {
        Row { shares_store: Some(true), expected, ..self.on(&[All]) }
    }

    const fn with_intact_copies(self, keeps_leader: bool) -> Row {
        Row { shares_store: Some(false), keeps_leader, ..self.on(TRANSACTORS).with_ready_target() }
    }

    const fn without_intact_copies(self) -> Row {
        self.on_shared_store(RECOVERY).with_ready_target()
    }
}

const DISK_HANGS: Row = row("disk_hangs", |_, target| vec![Fault::DiskHangs(target, Io::All)]);
const READS_HANG: Row = row("reads_hang", |_, target| vec![Fault::DiskHangs(target, Io::Reads)]);
const READS_FAIL: Row = row("reads_fail", |_, target| vec![Fault::ReadsFail(target)]);
const KILLED: Row = row("killed", |_, target| vec![Fault::Killed(target)]);

const ROWS: &[Row] = &[
    DISK_HANGS.on(TRANSACTORS).with_etcd(TRANSACTORS),
    DISK_HANGS.on_peer_with_store(),
    row("syncs_hang", |_, target| vec![Fault::DiskHangs(target, Io::Syncs)])
        .on(TRANSACTORS)
        .with_etcd(TRANSACTORS),
    READS_HANG.on(TRANSACTORS),
    READS_HANG.on_peer_with_store(),
    READS_FAIL.on(TRANSACTORS),
    READS_FAIL.on_peer_with_store(),
    Row {
        expected: Expected::Stability(Duration::from_secs(30)),
        ..row("slow_syncs", slow_syncs).on(&[All]).with_etcd(&[All])
    },
    row("store_hangs", |_, _| vec![Fault::StoreHangs]).on_shared_store(OUTAGE),
    row("store_fails", |_, _| vec![Fault::StoreFails]).on_shared_store(OUTAGE),
    row("slow_names_and_restart", slow_names).with_ready_target().with_etcd(TRANSACTORS),
    row("dead_names_and_reset", dead_names).with_ready_target().with_etcd(TRANSACTORS),
    row("mtu_black_hole", mtu_black_hole).with_etcd(TRANSACTORS),
    row("one_way_link", |roles, target| vec![Fault::Silenced(vec![target], roles.servers())])
        .with_etcd(TRANSACTORS),
    row("cut_link", cut_link).with_etcd(&[Follower]),
    row("clock_ahead", |_, target| vec![Fault::Clock(target, CLOCK_ERROR_SECONDS)]),
    row("clock_behind", |_, target| vec![Fault::Clock(target, -CLOCK_ERROR_SECONDS)]),
    row("certificate_expired", |_, target| {
        vec![Fault::CertificatesExpired(vec![target]), Fault::Reset(target)]
    }),
    Row {
        expected: Expected::Stability(Duration::from_secs(30)),
        ..row("certificate_expired", |roles, _| vec![Fault::CertificatesExpired(roles.servers())]).on(&[All])
    },
    row("corrupt_root", |_, target| damaged_root(Damage::CorruptRoot, &[target])).with_intact_copies(false),
    row("missing_root", |_, target| damaged_root(Damage::MissingRoot, &[target])).with_intact_copies(false),
    row("corrupt_segments", corrupt_leaves).with_intact_copies(true),
    row("missing_segments", missing_leaves).with_intact_copies(true),
    row("corrupt_root", |roles, target| damaged_root(Damage::CorruptRoot, &[target, roles.peers[0]]))
        .without_intact_copies(),
    row("missing_root", |roles, target| damaged_root(Damage::MissingRoot, &[target, roles.peers[0]]))
        .without_intact_copies(),
    row("corrupt_segments", corrupt_leaves).without_intact_copies(),
    row("missing_segments", missing_leaves).without_intact_copies(),
    row("paused", |_, target| vec![Fault::Paused(target)]).with_etcd(TRANSACTORS),
    Row {
        rounds: 9,
        expected: Expected::Recovery(Duration::ZERO),
        ..KILLED.on(&[Leader]).with_etcd(&[Leader])
    },
    KILLED.on(&[Follower, Peer]).with_etcd(&[Follower]),
];

const HEALTHY: Row =
    Row { expected: Expected::Health, ..row("healthy", distant_servers).with_ready_target() };

fn slow_syncs(roles: &Roles, _: Machine) -> Vec<Fault> {
    roles.transactors().into_iter().map(|machine| Fault::SyncSlow(machine, Duration::from_secs(4))).collect()
}

fn slow_names(_: &Roles, target: Machine) -> Vec<Fault> {
    vec![Fault::Names(Lookups::Slow(Duration::from_millis(1_500))), Fault::Restarted(target)]
}

fn dead_names(_: &Roles, target: Machine) -> Vec<Fault> {
    vec![Fault::Names(Lookups::Dropped), Fault::Reset(target)]
}

fn mtu_black_hole(_: &Roles, target: Machine) -> Vec<Fault> {
    vec![Fault::BadWire(target, Wire { max_frame_bytes: Some(1_400), ..Wire::default() })]
}

/// Cuts the leader off from the peer servers, or another server from the leader.
fn cut_link(roles: &Roles, target: Machine) -> Vec<Fault> {
    let others = if target == roles.leader { roles.peers.clone() } else { vec![roles.leader] };
    vec![Fault::Silenced(vec![target], others.clone()), Fault::Silenced(others, vec![target])]
}

/// A running server keeps its roots in memory, so only a restart reveals the damage.
fn damaged_root(damage: Damage, restarted: &[Machine]) -> Vec<Fault> {
    let restarts = restarted.iter().map(|machine| Fault::Restarted(*machine));
    std::iter::once(Fault::Damaged(restarted[0], damage)).chain(restarts).collect()
}

fn corrupt_leaves(_: &Roles, target: Machine) -> Vec<Fault> {
    vec![Fault::Damaged(target, Damage::CorruptLeaves)]
}

fn missing_leaves(_: &Roles, target: Machine) -> Vec<Fault> {
    vec![Fault::Damaged(target, Damage::MissingLeaves)]
}

/// A round trip between two servers crosses four wires.
fn distant_servers(roles: &Roles, _: Machine) -> Vec<Fault> {
    let wire = Wire { delay_ms: 5, ..Wire::default() };
    roles.servers().into_iter().map(|machine| Fault::BadWire(machine, wire)).collect()
}

/// One fault on one target, or two at once.
pub struct Case {
    /// `FAULT.TARGET` or `pair:FAULT.TARGET+FAULT.TARGET`, followed by [`ETCD_SUFFIX`] for etcd.
    pub name: String,
    /// Whether it runs on etcd.
    pub is_etcd: bool,
    parts: Vec<Part>,
}

/// Ends the name of a case that runs on etcd.
pub const ETCD_SUFFIX: &str = ".etcd";
const PAIR_PREFIX: &str = "pair:";

type Part = (&'static Row, Target);

/// Every fault on each of its targets, and `pairs` random pairs.
#[must_use]
pub fn cases(seed: u64, pairs: usize) -> Vec<Case> {
    let singles = parts(|row| row.targets).map(|part| Case::new(vec![part], false));
    let etcd = parts(|row| row.etcd_targets).map(|part| Case::new(vec![part], true));
    let mut all_pairs = all_pairs();
    fastrand::Rng::with_seed(seed).shuffle(&mut all_pairs);
    singles.chain(all_pairs.into_iter().take(pairs)).chain(etcd).collect()
}

/// The case without a fault.
#[must_use]
pub fn healthy() -> Case {
    Case::new(vec![(&HEALTHY, All)], false)
}

fn parts(targets: fn(&Row) -> &'static [Target]) -> impl Iterator<Item = Part> {
    ROWS.iter().flat_map(move |row| targets(row).iter().map(move |target| (row, *target)))
}

/// A fault of one transactor with a fault of one peer server, which leaves a majority and a peer server healthy.
fn all_pairs() -> Vec<Case> {
    let mut pairs = Vec::new();
    for first in parts(|row| row.targets).filter(|(_, target)| TRANSACTORS.contains(target)) {
        // The faults that spare the peer server itself affect the names of all servers, and occur as the first.
        for second in parts(|row| row.targets).filter(|(row, target)| *target == Peer && row.impairs_target) {
            if first.0.shares_store.zip(second.0.shares_store).is_none_or(|(one, other)| one == other) {
                pairs.push(Case::new(vec![first, second], false));
            }
        }
    }
    pairs
}

impl Case {
    fn new(parts: Vec<Part>, is_etcd: bool) -> Case {
        let names: Vec<_> = parts.iter().map(|(row, target)| format!("{}.{target:?}", row.name)).collect();
        let prefix = if parts.len() > 1 { PAIR_PREFIX } else { "" };
        let name = [prefix, &names.join("+").to_lowercase(), if is_etcd { ETCD_SUFFIX } else { "" }].concat();
        Case { name, is_etcd, parts }
    }

    /// Whether the name starts with `filter`, or the case has a single fault and its name ends with `filter`.
    #[must_use]
    pub fn matches(&self, filter: &str) -> bool {
        self.name.starts_with(filter) || !self.name.starts_with(PAIR_PREFIX) && self.name.ends_with(filter)
    }

    pub(super) fn setup(&self) -> Setup {
        let servers = match self.expected() {
            _ if self.is_etcd => Servers::Etcd,
            Expected::Health => Servers::Defaults,
            _ => Servers::SmallCaches,
        };
        Setup {
            shares_store: self.parts.iter().any(|(row, _)| row.shares_store == Some(true)),
            tenants: 0,
            servers,
        }
    }

    pub(super) fn faults(&self, roles: &Roles) -> Vec<Fault> {
        self.parts.iter().flat_map(|(row, target)| (row.faults)(roles, target.machine(roles))).collect()
    }

    /// The servers that need not be ready while the faults persist.
    pub(super) fn impaired(&self, roles: &Roles) -> Vec<Machine> {
        self.parts
            .iter()
            .filter(|(row, _)| row.impairs_target)
            .map(|(_, target)| target.machine(roles))
            .collect()
    }

    /// A pair follows its second part, so that it has one round of the usual length even with a killed leader.
    pub(super) fn expected(&self) -> Expected {
        self.parts[self.parts.len() - 1].0.expected
    }

    pub(super) fn rounds(&self) -> usize {
        self.parts[self.parts.len() - 1].0.rounds
    }

    pub(super) fn allows_election(&self) -> bool {
        self.parts.iter().any(|(row, target)| *target == Leader && !row.keeps_leader)
    }

    /// Whether the only copy of a database's index may be damaged.
    pub(super) fn allows_data_loss(&self) -> bool {
        self.parts.iter().any(|(row, target)| *target == All && row.shares_store == Some(true))
    }
}

impl Target {
    fn machine(self, roles: &Roles) -> Machine {
        match self {
            Leader => roles.leader,
            Follower | All => roles.followers[0],
            Peer => roles.peers[0],
        }
    }
}
