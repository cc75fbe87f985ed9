//! `annals status`: lists the members and peers with their databases.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashSet};
use std::process::ExitCode;

use annals_client::{Client, Code};
use annals_edn::counted;
use annals_wire::v1;
use comfy_table::presets::NOTHING;
use comfy_table::{ContentArrangement, Table};
use serde_json::{Value, json};

use crate::args::StatusFormat;
use crate::commands::{Outcome, from_group_or_peers};
use crate::output::line;

/// The width of the database column if the terminal width is unknown.
const DATABASES_WIDTH: usize = 80;
/// If the database column would be narrower than this, the databases are printed on the next line.
const MIN_WIDTH: usize = 40;
/// With more databases than this, the text has a summary, and names those with the most unindexed transactions first.
const FEW_DATABASES: usize = 20;

pub async fn run(client: &Client, format: StatusFormat, all: bool) -> Outcome {
    let mut is_rejected = false;
    let of_group = async {
        client
            .status_with(v1::StatusDetail::FewDatabases)
            .await
            .inspect_err(|error| is_rejected = error.code() == Code::Unauthenticated)
    };
    let mut status = from_group_or_peers(of_group, client.status_of_peers()).await?;
    if status.databases_omitted {
        // This can take longer than the transactors are given to show that they respond.
        status = client.status().await?;
    }
    if is_rejected {
        // The transactors have responded, so they must not be listed as unreachable.
        status.members.clear();
    }
    match format {
        StatusFormat::Json => line(as_json(&status))?,
        StatusFormat::Text => {
            let text = as_text(&status, Table::new().width().map(usize::from));
            let databases = if all { every_database(&status) } else { summary(&status) };
            line(text + &conditions(&status) + &databases)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

pub fn role(process: &v1::ProcessStatus) -> &'static str {
    match process.role() {
        v1::ProcessRole::Leader => "leader",
        v1::ProcessRole::Follower => "follower",
        v1::ProcessRole::Learner => "learner",
        v1::ProcessRole::Peer => "peer",
        v1::ProcessRole::Unspecified => "unknown",
    }
}

fn processes(status: &v1::StatusResponse) -> impl Iterator<Item = &v1::ProcessStatus> {
    status.members.iter().chain(&status.peers)
}

/// One line for each problem that a process reports.
pub fn conditions(status: &v1::StatusResponse) -> String {
    let mut text = String::new();
    for process in processes(status) {
        let kind = if process.role() == v1::ProcessRole::Peer { "peer server" } else { "node" };
        for v1::HealthCondition { name, message, blocks_readiness } in &process.conditions {
            let severity = if *blocks_readiness { "not ready" } else { "warning" };
            text += &format!("\n{severity}: {kind} {} ({name}): {message}", process.id);
        }
    }
    text
}

pub fn as_json(status: &v1::StatusResponse) -> Value {
    let process = |process: &v1::ProcessStatus| {
        let databases: Vec<Value> = process
            .databases
            .iter()
            .map(|db| json!({"name": db.name, "t": db.t, "lag": db.lag, "root_t": db.root_t}))
            .collect();
        let condition = |it: &v1::HealthCondition| json!({"name": it.name, "message": it.message, "blocks_readiness": it.blocks_readiness});
        json!({
            "id": process.id,
            "role": role(process),
            "endpoint": process.endpoint,
            "pid": (process.pid != 0).then_some(process.pid),
            "term": process.term,
            "version": process.version,
            "reachable": process.reachable,
            "voter": process.voter,
            "log_lag": process.log_lag,
            "databases": databases,
            "supported_version": process.reachable.then_some(process.supported_version.max(1)),
            "conditions": Vec::from_iter(process.conditions.iter().map(condition)),
        })
    };
    let members: Vec<Value> = status.members.iter().map(process).collect();
    let peers: Vec<Value> = status.peers.iter().map(process).collect();
    json!({
        "cluster_id": status.cluster_id,
        "term": status.term,
        "epoch": status.epoch,
        "changing": status.changing,
        "leader_id": (status.leader_id != 0).then_some(status.leader_id),
        "members": members,
        "peers": peers,
        "cluster_version": status.cluster_version.max(1),
    })
}

/// One line per process, with its databases next to or below it, depending on the terminal width. Databases that do not
/// fit are counted; JSON lists all of them.
fn as_text(status: &v1::StatusResponse, terminal: Option<usize>) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING).set_header(["id", "role", "endpoint", "pid", "term"]);
    for process in processes(status) {
        let role = if process.reachable { role(process).to_string() } else { "unreachable".to_string() };
        let pid = if process.pid == 0 { String::new() } else { process.pid.to_string() };
        table.add_row([process.id.clone(), role, process.endpoint.clone(), pid, process.term.to_string()]);
    }
    table.set_content_arrangement(ContentArrangement::Disabled);
    let lines: Vec<String> = table.lines().collect();
    let taken = lines.iter().map(|line| line.chars().count()).max().unwrap_or_default();
    let room = terminal.map_or(DATABASES_WIDTH, |width| width.saturating_sub(taken + 1));
    let (between, room) = match terminal {
        Some(width) if room < MIN_WIDTH => ("\n    ", width.saturating_sub(4)),
        _ => (" ", room),
    };
    let mut text = format!("cluster {}  term {}", status.cluster_id, status.term);
    let header = if between == " " { "databases" } else { "" };
    let databases = processes(status).map(|process| databases(&process.databases, room));
    for (line, databases) in lines.iter().zip(std::iter::once(header.to_owned()).chain(databases)) {
        let line = if databases.is_empty() {
            line.trim_end().to_owned()
        } else {
            format!("{line}{between}{databases}")
        };
        text.push_str(&format!("\n{line}"));
    }
    text
}

/// A line that counts the databases, if there are many.
fn summary(status: &v1::StatusResponse) -> String {
    let count = |only_lagging: bool| {
        let all = processes(status).flat_map(|process| &process.databases);
        all.filter(|database| !only_lagging || database.lag > 0)
            .map(|database| &database.name)
            .collect::<HashSet<_>>()
            .len()
    };
    match count(false) {
        ..=FEW_DATABASES => String::new(),
        all => format!("\n{all} databases, {} of them behind; --all lists them", count(true)),
    }
}

/// One line per database, with its latest t and the processes that are behind it.
fn every_database(status: &v1::StatusResponse) -> String {
    let mut all: BTreeMap<&str, (u64, String)> = BTreeMap::new();
    for process in processes(status) {
        for database in &process.databases {
            let (t, behind) = all.entry(&database.name).or_default();
            *t = (database.t + database.lag).max(*t);
            if database.lag > 0 {
                behind.push_str(&format!(", {} lag={}", process.id, database.lag));
            }
        }
    }
    all.into_iter()
        .fold("\n".to_owned(), |text, (name, (t, behind))| text + &format!("\n{name} t={t}{behind}"))
}

/// Lists as many databases as fit, those with the greatest lag first.
fn databases(all: &[v1::DatabaseProgress], width: usize) -> String {
    // Leave room for the count of those that do not fit.
    let width = width.saturating_sub(if all.len() > 1 { " and 60 more".len() } else { 0 });
    let mut sorted: Vec<_> = all.iter().collect();
    let unindexed = |database: &v1::DatabaseProgress| database.t.saturating_sub(database.root_t);
    sorted.sort_by_key(|database| {
        Reverse((database.lag, (all.len() > FEW_DATABASES).then(|| unindexed(database))))
    });
    let (mut text, mut shown) = (String::new(), 0);
    for database in &sorted {
        let lag = if database.lag == 0 { String::new() } else { format!(" lag={}", database.lag) };
        let next = format!("{}{} t={}{lag}", if shown == 0 { "" } else { ", " }, database.name, database.t);
        if text.len() + next.len() > width {
            break;
        }
        text.push_str(&next);
        shown += 1;
    }
    let rest = &sorted[shown..];
    let lagging = match rest.iter().filter(|database| database.lag > 0).count() {
        0 => String::new(),
        count => format!(", {count} of them behind"),
    };
    match (rest.len(), shown) {
        (0, _) => text,
        (count, 0) => counted(count, "database") + &lagging,
        (count, _) => format!("{text} and {count} more{lagging}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn databases_that_lag_are_shown_first_and_the_rest_is_counted() {
        let database = |n: u64, lag| v1::DatabaseProgress {
            name: format!("archive-{n}"),
            t: n,
            lag,
            ..v1::DatabaseProgress::default()
        };
        let few = [database(1, 0), database(2, 3)];
        assert_eq!(databases(&few, 80), "archive-2 t=2 lag=3, archive-1 t=1");
        let many: Vec<_> = (1..=60).map(|n| database(n, 0)).collect();
        let text = databases(&many, 80);
        assert!(text.len() <= 80 && text.ends_with(" more"), "{text}");
        let behind: Vec<_> = (1..=60).map(|n| database(n, 1)).collect();
        assert!(databases(&behind, 80).ends_with(" of them behind"));
    }

    #[test]
    fn many_databases_are_summarized_unless_all_are_requested() {
        let process = |id: &str, lag: u64| {
            let database = |n: u64| v1::DatabaseProgress {
                name: format!("tenant-{n:04}"),
                t: 9 - lag * u64::from(n == 7),
                lag: lag * u64::from(n == 7),
                ..v1::DatabaseProgress::default()
            };
            v1::ProcessStatus {
                id: id.into(),
                databases: (0..1000).map(database).collect(),
                ..Default::default()
            }
        };
        let status =
            v1::StatusResponse { members: vec![process("1", 0), process("2", 3)], ..Default::default() };
        assert_eq!(summary(&status), "\n1000 databases, 1 of them behind; --all lists them");
        let all = every_database(&status);
        assert!(
            all.contains("\ntenant-0007 t=9, 2 lag=3\ntenant-0008 t=9\n") && all.ends_with("tenant-0999 t=9")
        );
    }

    #[test]
    fn a_narrow_terminal_has_databases_below() {
        let database =
            |n: u64| v1::DatabaseProgress { name: format!("archive-{n}"), ..v1::DatabaseProgress::default() };
        let process = v1::ProcessStatus {
            id: "1".into(),
            endpoint: "127.0.0.1:40449".into(),
            databases: (1..=60).map(database).collect(),
            ..v1::ProcessStatus::default()
        };
        let status = v1::StatusResponse { members: vec![process], ..v1::StatusResponse::default() };
        for width in [60, 80, 120, 200] {
            let text = as_text(&status, Some(width));
            assert!(text.lines().all(|line| line.chars().count() <= width), "{width}:\n{text}");
            assert!(text.contains("archive-1 ") && text.ends_with(" more"), "{width}:\n{text}");
        }
        assert!(as_text(&status, None).lines().all(|line| line.chars().count() <= 200));
    }
}
