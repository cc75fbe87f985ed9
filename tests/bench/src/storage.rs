//! The `storage` suite: size on disk, time to the first result and copy time, measured through the command line.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};

use crate::data::catalogue::catalogue;
use crate::measure::Figure;
use crate::node::Node;
use crate::report::Report;

const SUITE: &str = "storage";
const DATABASE: &str = "catalogue";
const QUERY: &str = "[:find (count ?r) . :where [?r :release/gid _]]";
const RUNS: usize = 5;

pub fn storage(report: &mut Report) -> Result<()> {
    let (node, data) = (Node::start(&[])?, catalogue()?);
    report.note(SUITE, data.origin.note());
    node.annals(&["db", "create", DATABASE], &[])?;
    let datoms = node.import(DATABASE, &data.set.write(node.folder())?)?;
    let store = node.folder().join("backup");
    let url = annals_store::url_of(&store);
    node.annals(&["backup", DATABASE, &url], &[])?;
    report.value(SUITE, "at rest", bytes(&store)? as f64 / datoms, "bytes a datom");

    let expected = node.annals(&["query", DATABASE, QUERY], &[])?;
    let (mut answers, mut copies) = (Vec::new(), Vec::new());
    for run in 0..RUNS {
        let (copy, started) =
            (annals_store::url_of(&node.folder().join(format!("copy-{run}"))), Instant::now());
        node.annals(&["clone", &url, &copy], &[])?;
        copies.push(started.elapsed().as_secs_f64() * 1e3);
        let started = Instant::now();
        // With a profile, the command would also connect to the cluster.
        let mut command = Command::new(node.command().get_program());
        let output = command.args(["query", "--store", &copy, DATABASE, QUERY]).output()?;
        ensure!(
            output.status.success(),
            "cannot query the copy: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        let answer = String::from_utf8(output.stdout)?;
        answers.push(started.elapsed().as_secs_f64() * 1e3);
        ensure!(answer == expected, "the copy answers {answer}, the server {expected}");
    }
    report.figure(SUITE, "copy", Figure::of(copies), "ms");
    report.figure(SUITE, "first answer", Figure::of(answers), "ms");
    Ok(())
}

/// Of all files at or below `path`.
fn bytes(path: &Path) -> Result<u64> {
    if !path.is_dir() {
        return Ok(path.metadata()?.len());
    }
    path.read_dir()?.map(|entry| bytes(&entry?.path())).sum()
}
