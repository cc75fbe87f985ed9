//! Operating system metrics of this process. Those that come from `/proc` are omitted if it is unavailable.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::statvfs;
use rustix::process::{Resource, getrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::definitions::{
    CPU_SECONDS, DISK_FREE, DISK_SIZE, MAX_FILES, MEMORY, OPEN_FILES, START_TIME, TASKS,
};
use super::{Metrics, Report};

/// Registers the metrics of this process.
pub(crate) fn add(metrics: &Metrics) {
    let started = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    metrics.add(move |report| {
        report.record(&START_TIME, &[], started);
        record(report);
    });
}

fn record(report: &mut Report) {
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let cpu = Duration::new(cpu.tv_sec.unsigned_abs(), u32::try_from(cpu.tv_nsec).unwrap_or_default());
    report.record(&CPU_SECONDS, &[], cpu.as_secs_f64());
    if let Some(bytes) = resident_bytes() {
        report.record(&MEMORY, &[], bytes);
    }
    if let Ok(files) = fs::read_dir("/proc/self/fd").or_else(|_| fs::read_dir("/dev/fd")) {
        // The directory itself is open while it is read.
        report.record(&OPEN_FILES, &[], files.count().saturating_sub(1));
    }
    if let Ok(runtime) = tokio::runtime::Handle::try_current() {
        report.record(&TASKS, &[], runtime.metrics().num_alive_tasks());
    }
    if let Some(most) = getrlimit(Resource::Nofile).current {
        report.record(&MAX_FILES, &[], most);
    }
}

/// Records the size and free space of the file system that contains `path`, if they are available.
pub fn record_disk(report: &mut Report, path: &Path) {
    if let Ok(disk) = statvfs(path) {
        report.record(&DISK_FREE, &[], disk.f_bavail * disk.f_frsize);
        report.record(&DISK_SIZE, &[], disk.f_blocks * disk.f_frsize);
    }
}

fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.trim().strip_suffix(" kB")?.parse::<u64>().ok().map(|kib| kib << 10)
}
