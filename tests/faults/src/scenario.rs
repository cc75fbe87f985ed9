//! Runs named scenarios: sequences of faults on a cluster under load.

mod all;

use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use crate::check::check;
use crate::cluster::{Cluster, Setup};
use crate::fault::{Fault, Impossible};
use crate::history::History;
use crate::load::{DATABASE, Load, PAUSE_MS};
use crate::network::Machine;
use crate::plant::Planted;
use crate::tenants::Tenants;

pub use all::ALL;

/// The file in the folder of a test that gets the lines of the history, whether it holds or not.
pub const HISTORY: &str = "history.jsonl";
/// Clients at work, two for each workload.
const SESSIONS: usize = 8;

/// Who is what when a scenario begins.
#[derive(Clone, Debug)]
pub struct Roles {
    /// the transactor that writes
    pub leader: Machine,
    /// the other transactors
    pub followers: Vec<Machine>,
    /// the peer servers
    pub peers: Vec<Machine>,
}

impl Roles {
    /// The leader, then its followers.
    #[must_use]
    pub fn transactors(&self) -> Vec<Machine> {
        [&[self.leader][..], &self.followers].concat()
    }

    /// The transactors, then the peer servers.
    #[must_use]
    pub fn servers(&self) -> Vec<Machine> {
        [self.transactors(), self.peers.clone()].concat()
    }
}

/// Faults that come together, and what must happen before they heal.
pub struct Step {
    faults: Vec<Fault>,
    until: Until,
}

enum Until {
    /// Every call is answered, and so many transactions are.
    Written(u64),
    /// There are too few machines for that.
    Nothing,
}

/// One test.
pub struct Scenario {
    /// a sentence
    pub name: &'static str,
    /// whether it is part of the short form
    pub short: bool,
    /// Only scenarios with the same setup share a cluster.
    pub setup: Setup,
    steps: fn(&Roles) -> Vec<Step>,
}

/// Brings the faults of each of `scenarios` over one cluster, and checks what its clients saw.
///
/// # Errors
/// What did not hold.
pub async fn run(folder: &Path, scenarios: &[&Scenario], seed: u64) -> Result<()> {
    let setup = scenarios.first().context("no scenario is selected")?.setup;
    let mut cluster = Cluster::start(folder, 3, 2, setup)?;
    let clients: Result<Vec<_>> = (0..SESSIONS).map(|number| cluster.client(number / 4)).collect();
    let load = Load::start(DATABASE, clients?, PAUSE_MS, seed).await?;
    let tenants = Tenants::start(&cluster, setup.tenants, seed).await?;
    for scenario in scenarios {
        let started = Instant::now();
        match one(scenario, &mut cluster, &load).await {
            Ok(()) => {
                let (took, (call, pause)) = (started.elapsed(), load.mark());
                println!("ok {} ({took:.1?}, {pause:.0?} without a write, to call {call})", scenario.name);
            }
            Err(error) if error.is::<Impossible>() => println!("SKIPPED {}: {error:#}", scenario.name),
            Err(error) => {
                println!("FAILED {}: {error:#}", scenario.name);
                println!("  clients were told: {}\n{}", load.errors(), cluster.last_words());
                return Err(error);
            }
        }
    }
    let told = load.errors();
    let history = load.stop(&cluster.client(0)?).await?;
    std::fs::write(folder.join(HISTORY), history.lines())?;
    tenants.check(&cluster).await?;
    cluster.alike().await?;
    judge(&history)?;
    println!("{} calls in {} transactions break no rule", history.events.len(), history.log.len());
    println!("clients were told: {}", if told.is_empty() { "no error" } else { &told });
    Ok(())
}

async fn one(scenario: &Scenario, cluster: &mut Cluster, load: &Load) -> Result<()> {
    let leader = cluster.leader().await?;
    let followers = cluster.transactors().into_iter().filter(|machine| *machine != leader).collect();
    let roles = Roles { leader, followers, peers: cluster.peers() };
    load.mark();
    for step in (scenario.steps)(&roles) {
        let failures = load.failures();
        let mut begun = Vec::new();
        let mut impossible = None;
        for fault in &step.faults {
            match fault.begin(cluster).await {
                Ok(()) => begun.push(fault),
                Err(error) if error.is::<Impossible>() => impossible = Some(error),
                Err(error) => return Err(error.context(format!("{fault:?}"))),
            }
        }
        if let (Until::Written(count), None) = (&step.until, &impossible) {
            load.goes_on(*count).await.with_context(|| format!("under {:?}", step.faults))?;
        }
        for fault in begun {
            fault.heal(cluster).await.with_context(|| format!("healing {fault:?}"))?;
        }
        load.goes_on(0).await.with_context(|| format!("after {:?}", step.faults))?;
        if matches!(step.until, Until::Written(_)) {
            let failed = load.failures() - failures;
            ensure!(failed == 0, "{failed} calls failed under {:?}", step.faults);
        }
        cluster.caught_up().await.with_context(|| format!("after {:?}", step.faults))?;
        if let Some(error) = impossible {
            return Err(error);
        }
    }
    Ok(())
}

/// The history must break no rule, and the checker must see every fault that is written into it.
fn judge(history: &History) -> Result<()> {
    check_rules(history)?;
    for (planted, rule) in Planted::ALL {
        let mut history = history.clone();
        planted.plant(&mut history).with_context(|| format!("no place for {planted:?}"))?;
        ensure!(check(&history).iter().any(|violation| violation.rule == rule), "{planted:?} is not seen");
    }
    Ok(())
}

pub(crate) fn check_rules(history: &History) -> Result<()> {
    let found = check(history);
    let shown: String = found.iter().take(20).map(|violation| format!("\n  {violation}")).collect();
    ensure!(found.is_empty(), "{} rules are broken in {} calls:{shown}", found.len(), history.events.len());
    Ok(())
}
