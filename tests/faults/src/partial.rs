//! Partial faults: a disk, a link, a name server or a clock half fails, and the cluster must recover while it does.
//!
//! [`table`] lists the cases. Each runs on its own cluster, under the `workload`, whose `probes` time requests. The
//! `monitor` watches readiness and elections, and steers the `balancer`. `etcd` runs the same faults on etcd, `pressure`
//! saturates a healthy cluster, and [`report`] formats the figures.

mod balancer;
mod etcd;
mod monitor;
mod pressure;
mod probes;
pub mod report;
pub mod table;
mod workload;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::cluster::{Cluster, PATIENCE, wait_for};
use crate::fault::Fault;
use crate::network::{self, Machine};
use crate::scenario::Roles;
use monitor::Monitor;
use probes::Probes;
use report::Figures;
use table::{Case, Expected};
use workload::Workload;

pub use etcd::version as etcd_version;

/// The settings of a run.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Determines the checked workload.
    pub seed: u64,
    /// Whether the run is for figures. Otherwise its limits allow for a busy host.
    pub is_measured: bool,
    /// The duration of the healthy case.
    pub healthy_duration: Duration,
}

impl Options {
    /// How long a cluster may take to recover while the fault persists.
    fn recovery_timeout(self) -> Duration {
        if self.is_measured { Duration::from_secs(25) } else { PATIENCE }
    }

    /// A request that takes this long shows that the cluster has not recovered yet.
    fn min_pause(self) -> Duration {
        Duration::from_secs(if self.is_measured { 2 } else { 10 })
    }
}

/// A running case.
struct Trial<'a> {
    case: &'a Case,
    options: Options,
    cluster: Cluster,
    monitor: Monitor,
    probes: Probes,
    /// `None` for etcd, which is only measured.
    workload: Option<Workload>,
}

/// Runs a case on a new cluster, and writes its figures and its history to `folder`.
///
/// # Errors
/// If an expectation is not met. The figures are written even then.
pub async fn run(folder: &Path, case: &Case, options: Options) -> Result<()> {
    let started = Instant::now();
    let mut trial =
        Trial::start(folder, case, options).await.with_context(|| format!("FAILED {}", case.name))?;
    let result = trial.run(folder).await;
    if result.is_ok() {
        println!("ok {} ({:.0?})", case.name, started.elapsed());
    } else {
        std::fs::write(folder.join("last-lines.log"), trial.cluster.last_words())?;
    }
    result.with_context(|| format!("FAILED {}", case.name))
}

impl<'a> Trial<'a> {
    async fn start(folder: &Path, case: &'a Case, options: Options) -> Result<Trial<'a>> {
        let cluster = Cluster::start(folder, 3, if case.is_etcd { 0 } else { 2 }, case.setup())?;
        let (monitor, mut probes) =
            (Monitor::start(&cluster, case.is_etcd), Probes::new(options.min_pause()));
        wait_for("readiness", async || monitor.unready().is_empty().then_some(())).await?;
        let workload = if case.is_etcd {
            etcd::start_probes(&mut probes, &roles(&cluster, &monitor).await?);
            None
        } else {
            Some(Workload::start(&cluster, &monitor, &mut probes, options.seed).await?)
        };
        Ok(Trial { case, options, cluster, monitor, probes, workload })
    }

    async fn run(&mut self, folder: &Path) -> Result<()> {
        let (mut rounds, mut verdict) = (Vec::new(), Ok(()));
        while rounds.len() < self.case.rounds() && verdict.is_ok() {
            let (faults, figures);
            (faults, figures, verdict) = self.round().await?;
            rounds.push(figures);
            // The median round is reported, or the one that failed.
            let figures = if verdict.is_ok() { Figures::median(&rounds) } else { &rounds[rounds.len() - 1] };
            figures.save(folder, self.case)?;
            // Nothing is checked afterwards, and the faults of strace cannot be healed.
            if self.case.is_etcd && (verdict.is_err() || rounds.len() == self.case.rounds()) {
                break;
            }
            verdict = verdict.and(self.heal(&faults).await);
        }
        self.probes.stop();
        let Some(workload) = self.workload.take() else { return Ok(()) };
        // A wrong result matters more than an outage.
        match workload.check_history(&mut self.cluster, folder).await {
            Ok(violations) => violations.and(verdict),
            Err(error) => verdict.and(Err(error)),
        }
    }

    /// Injects the faults, and measures until the cluster has recovered. The inner result is the verdict.
    async fn round(&mut self) -> Result<(Vec<Fault>, Figures, Result<()>)> {
        self.probes.mark();
        self.probes.wait_until_steady(PATIENCE).await.context("before the fault")?;
        let roles = roles(&self.cluster, &self.monitor).await?;
        let (faults, term) = (self.case.faults(&roles), self.monitor.leader().await?.term);
        let baseline = self.probes.latencies();
        self.monitor.mark();
        self.probes.mark();
        if let Some(workload) = &self.workload {
            workload.balancer.spread();
        }
        for fault in &faults {
            let injected = match self.case.is_etcd {
                true => etcd::inject(fault, &mut self.cluster).await,
                false => fault.begin(&mut self.cluster).await,
            };
            injected.with_context(|| format!("injecting {fault:?}"))?;
        }
        let recovered = self.observe(&roles).await;
        let has_recovered = recovered.is_ok() && !matches!(self.case.expected(), Expected::Stability(_));
        let figures = Figures {
            pauses: self.probes.pauses(),
            slowdown: has_recovered.then(|| self.probes.slowdown(&baseline)),
            elections: self.monitor.term().await?.saturating_sub(term),
            unready: self.monitor.were_unready().len(),
        };
        let verdict = recovered.and_then(|()| self.check_stability(&figures));
        Ok((faults, figures, verdict))
    }

    /// Waits for as long as the case requires, with the faults in place.
    async fn observe(&self, roles: &Roles) -> Result<()> {
        match self.case.expected() {
            Expected::Stability(duration) => {
                tokio::time::sleep(duration).await;
                return Ok(());
            }
            Expected::Health => pressure::apply(&self.cluster, self.options.healthy_duration).await?,
            Expected::Recovery(duration) => tokio::time::sleep(duration).await,
        }
        self.probes.wait_until_steady(self.options.recovery_timeout()).await?;
        let Some(workload) = &self.workload else { return Ok(()) };
        workload.check_progress(&self.cluster, self.case).await?;
        self.await_readiness(&self.case.impaired(roles)).await?;
        // A pause that began during these checks is measured to its end.
        self.probes.wait_until_steady(self.options.recovery_timeout()).await
    }

    fn check_stability(&self, figures: &Figures) -> Result<()> {
        if self.case.is_etcd {
            return Ok(());
        }
        ensure!(
            !self.monitor.were_all_unready(&self.cluster.peers()),
            "all peer servers were unready at once"
        );
        if !self.case.allows_election() {
            ensure!(
                figures.elections == 0,
                "{} elections, although the leader is healthy",
                figures.elections
            );
            let transactors = self.cluster.transactors();
            ensure!(!self.monitor.were_all_unready(&transactors), "all transactors were unready at once");
        }
        let unready = self.monitor.were_unready();
        ensure!(self.case.expected() != Expected::Health || unready.is_empty(), "{unready:?} were unready");
        Ok(())
    }

    async fn heal(&mut self, faults: &[Fault]) -> Result<()> {
        for fault in faults {
            fault.heal(&mut self.cluster).await.with_context(|| format!("healing {fault:?}"))?;
        }
        if self.workload.is_some() {
            self.cluster.caught_up().await.context("after healing")?;
        }
        self.await_readiness(&[]).await.context("after healing")?;
        self.probes.wait_until_steady(PATIENCE).await.context("after healing")
    }

    /// Waits until all servers but the `impaired` ones are ready.
    async fn await_readiness(&self, impaired: &[Machine]) -> Result<()> {
        let is_ready = async || self.monitor.unready().iter().all(|it| impaired.contains(it)).then_some(());
        wait_for("readiness", is_ready)
            .await
            .with_context(|| format!("{:?} are unready", self.monitor.unready()))
    }
}

/// The current roles. The first follower is the one that has sent most to the first peer server, where a fault hurts most.
async fn roles(cluster: &Cluster, monitor: &Monitor) -> Result<Roles> {
    let (leader, peers) = (monitor.leader().await?.machine, cluster.peers());
    let mut followers: Vec<Machine> = cluster.transactors().into_iter().filter(|it| *it != leader).collect();
    if let Some(peer) = peers.first()
        && network::bytes_sent(followers[1], *peer)? > network::bytes_sent(followers[0], *peer)?
    {
        followers.swap(0, 1);
    }
    Ok(Roles { leader, followers, peers })
}
