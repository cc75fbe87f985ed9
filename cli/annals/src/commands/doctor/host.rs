//! Checks the host: the file descriptor limit, and the disk that holds the data directory.

use std::fs::{File, Metadata};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::fs::statvfs;
use rustix::process::{Resource, geteuid, getrlimit};

use super::examined::ExaminedProcess;
use super::{Finding, human_duration};

/// With a lower limit, connections and segments can exhaust the file descriptors.
const FILES_MIN: u64 = 4_096;
/// The number of timed writes, of which the median is reported.
const WRITES: usize = 21;
/// A higher fsync latency noticeably slows every transaction.
const WRITE_SLOW: Duration = Duration::from_millis(10);
/// Less free space than this is a warning, and less than `FREE_OUT` is a failure.
const FREE_LOW: u64 = 5 << 30;
const FREE_OUT: u64 = 256 << 20;

pub fn check(examined: &ExaminedProcess) -> Vec<Finding> {
    let mut findings = vec![files()];
    if let Some(directory) = &examined.data_dir {
        data(directory, &mut findings);
    }
    findings
}

fn files() -> Finding {
    match getrlimit(Resource::Nofile).maximum {
        Some(limit) if limit < FILES_MIN => Finding::warning(
            "descriptors",
            format!("the limit is only {limit} open files, including connections"),
            "raise the limit: LimitNOFILE=65536 in a systemd unit, ulimit -n in a shell",
        ),
        Some(limit) => Finding::ok("descriptors", format!("the limit is {limit} open files")),
        None => Finding::ok("descriptors", "no limit"),
    }
}

fn data(directory: &Path, findings: &mut Vec<Finding>) {
    let directory = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let shown = directory.display();
    // The directory is created at the first start, so check its nearest existing ancestor.
    let there = directory.ancestors().find(|path| path.exists()).filter(|path| path.is_dir());
    let Some((place, about)) = there.and_then(|path| Some((path, path.metadata().ok()?))) else {
        let hint = "create the directory, or mount its volume";
        return findings.push(Finding::failure("data", format!("cannot create {shown}"), hint));
    };
    match time_writes(place) {
        Err(error) => {
            let message = format!("{} is not writable: {error}; {}", place.display(), owner(&about));
            let hint =
                "chown the directory to the user that runs the process, or run the process as its owner";
            return findings.push(Finding::failure("data", message, hint));
        }
        Ok(took) if took > WRITE_SLOW => findings.push(Finding::warning(
            "disk",
            format!(
                "the fsync latency of a 4 KiB write is {}; every commit waits for an fsync",
                human_duration(took)
            ),
            "put data_dir on a local SSD, not on a network file system",
        )),
        Ok(took) => {
            findings.push(Finding::ok("disk", format!("the fsync latency is {}", human_duration(took))))
        }
    }
    findings.push(Finding::ok("data", format!("{} is writable; {}", place.display(), owner(&about))));
    if let Ok(disk) = statvfs(place) {
        let free = disk.f_bavail * disk.f_frsize;
        let message = format!("{} MiB free on the volume of {shown}", free >> 20);
        let hint = "free up space, or move data_dir to a larger volume; a member exits if it cannot write";
        findings.push(match free {
            ..FREE_OUT => Finding::failure("space", message, hint),
            FREE_OUT..FREE_LOW => Finding::warning("space", message, hint),
            _ => Finding::ok("space", message),
        });
    }
}

fn owner(about: &Metadata) -> String {
    format!("the owner is uid {}, and the current user is uid {}", about.uid(), geteuid().as_raw())
}

/// The median latency of a small write followed by an fsync.
fn time_writes(directory: &Path) -> std::io::Result<Duration> {
    let path = directory.join(format!(".annals-doctor-{}", std::process::id()));
    let timed = File::create(&path).and_then(|mut file| {
        let mut times = Vec::with_capacity(WRITES);
        for _ in 0..WRITES {
            let begun = Instant::now();
            file.write_all(&[0; 4096])?;
            file.sync_data()?;
            times.push(begun.elapsed());
        }
        times.sort();
        Ok(times[WRITES / 2])
    });
    // The file does not exist if it could not be created.
    let _ = std::fs::remove_file(&path);
    timed
}
