//! The memory limit and the cache sizes: the `[memory]` and `[cache]` sections of a configuration file.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use bytesize::ByteSize;
use serde::{Deserialize, Deserializer};

use crate::cache::{Caches, DiskCache, REMOTE_THREADS};

/// The default cache size is the process's memory limit divided by this.
const SHARE: u64 = 4;
/// A smaller cache would repeatedly reread the inner nodes of a large database.
const LEAST_BYTES: u64 = 64 << 20;
/// A process has one fetch thread for this much of its memory limit. With its connection and its download, each takes up
/// to 2 MiB that no cache accounts for, and a backlog uses all of them.
const LIMIT_BYTES_PER_FETCH: u64 = 8 << 20;
const MIN_FETCH_THREADS: u64 = 8;

/// The `[memory]` section.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MemoryConfig {
    /// the memory that the process may use; by default the memory of the host or container
    pub limit: Option<ByteSize>,
}

impl MemoryConfig {
    /// The configured limit, or else the lower of the cgroup's limit and the host's memory.
    #[must_use]
    pub fn limit_bytes(&self) -> u64 {
        self.limit.map_or_else(memory, |limit| limit.as_u64())
    }

    /// Limits the process's caches of attribute columns, which are not part of the segment cache, to a sixteenth of
    /// the memory limit.
    pub fn limit_column_caches(&self) {
        annals_db::limit_column_caches(self.limit_bytes() / 16);
    }
}

/// The `[cache]` section. A size is a number of bytes, or a string such as `512MiB`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct CacheConfig {
    /// the size of the memory cache of decoded segments; by default a quarter of the memory limit
    pub memory: Option<ByteSize>,
    /// the size of the disk cache of remote segments; by default there is none
    pub disk: Option<ByteSize>,
    /// a dedicated directory for the disk cache
    pub folder: Option<PathBuf>,
}

impl CacheConfig {
    /// The configured caches. A relative directory is resolved against `base`.
    #[must_use]
    pub fn caches(&self, base: &Path) -> Caches {
        self.caches_within(base, memory())
    }

    /// The configured caches of a process with a memory limit of `limit_bytes`.
    #[must_use]
    pub fn caches_within(&self, base: &Path, limit_bytes: u64) -> Caches {
        let memory_bytes =
            self.memory.map_or((limit_bytes / SHARE).max(LEAST_BYTES), |memory| memory.as_u64());
        let folder = self.folder.as_deref().unwrap_or(Path::new("cache"));
        let disk = self.disk.filter(|disk| disk.as_u64() > 0);
        let disk = disk.map(|disk| DiskCache { folder: base.join(folder), bytes: disk.as_u64() });
        let fetch_threads =
            (limit_bytes / LIMIT_BYTES_PER_FETCH).clamp(MIN_FETCH_THREADS, REMOTE_THREADS as u64);
        Caches { memory_bytes, disk, fetch_threads: fetch_threads as usize }
    }
}

/// Deserializes a number of bytes, with an optional unit.
///
/// # Errors
/// If the value is neither a number nor a size.
pub fn bytes<'de, D, T>(reader: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: TryFrom<u64>,
{
    let size = ByteSize::deserialize(reader)?;
    T::try_from(size.as_u64()).map_err(|_| serde::de::Error::custom(format!("{size} is too large")))
}

/// The memory available to this process: the host's, or the limit of its cgroup if that is lower.
fn memory() -> u64 {
    static HOST_BYTES: LazyLock<u64> = LazyLock::new(|| host_memory().unwrap_or(2 << 30));
    let host = *HOST_BYTES;
    let cgroups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    cgroup_limit(Path::new("/sys/fs/cgroup"), &cgroups).map_or(host, |limit| limit.min(host))
}

fn host_memory() -> Option<u64> {
    if cfg!(target_os = "macos") {
        let output = Command::new("/usr/sbin/sysctl").args(["-n", "hw.memsize"]).output().ok()?;
        return String::from_utf8_lossy(&output.stdout).trim().parse().ok();
    }
    let about = fs::read_to_string("/proc/meminfo").ok()?;
    let kib = about.lines().find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB"))?;
    kib.parse::<u64>().ok().map(|kib| kib << 10)
}

/// The lowest memory limit of a process's cgroup and its ancestors. `cgroups` is the content of `/proc/self/cgroup`.
fn cgroup_limit(mount: &Path, cgroups: &str) -> Option<u64> {
    let lowest = |controller: &str, file: &str, key: &str| {
        let own = cgroups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            controllers.split(',').any(|name| name == controller).then_some(path)
        });
        let limit = |group: &Path| {
            let text = fs::read_to_string(mount.join(controller).join(group).join(file)).ok()?;
            text.lines().find_map(|line| line.strip_prefix(key)?.trim().parse::<u64>().ok())
        };
        // In a container, the mount may begin at the process's own cgroup: that is the last, empty ancestor.
        Path::new(own.unwrap_or_default().trim_start_matches('/')).ancestors().filter_map(limit).min()
    };
    let limits = [
        // The unified hierarchy of cgroup v2 has no controller name. It throttles a process above `memory.high`.
        lowest("", "memory.max", ""),
        lowest("", "memory.high", ""),
        lowest("memory", "memory.limit_in_bytes", ""),
        // This includes the ancestors that a container cannot see.
        lowest("memory", "memory.stat", "hierarchical_memory_limit "),
    ];
    limits.into_iter().flatten().min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_written_as_people_write_them() {
        let read = |text: &str| toml::from_str::<CacheConfig>(text);
        let caches = read("memory = \"512MiB\"\ndisk = \"2GB\"").unwrap().caches(Path::new("/data"));
        assert_eq!(caches.memory_bytes, 512 << 20);
        let disk = DiskCache { folder: "/data/cache".into(), bytes: 2_000_000_000 };
        assert_eq!(caches.disk, Some(disk));
        assert_eq!(read("memory = 1000").unwrap().caches(Path::new("")).memory_bytes, 1_000);
        let defaults = read("").unwrap().caches(Path::new(""));
        assert!(defaults.memory_bytes >= LEAST_BYTES && defaults.disk.is_none());
        assert!(read("memory = \"10MBB\"").is_err());
        assert!(read("memroy = 1").is_err());
    }

    #[test]
    fn a_small_memory_limit_allows_fewer_fetches() {
        let threads = |mib: u64| CacheConfig::default().caches_within(Path::new(""), mib << 20).fetch_threads;
        assert_eq!([1, 160, 512, 65_536].map(threads), [8, 20, 64, 64]);
    }

    #[test]
    fn the_memory_limit_is_the_lowest_from_the_own_cgroup_upwards() {
        let mount = tempfile::tempdir().unwrap();
        let set = |file: &str, limit: &str| {
            let file = mount.path().join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, format!("{limit}\n")).unwrap();
        };
        let limit = |cgroups: &str| cgroup_limit(mount.path(), cgroups);
        set("system.slice/annals.service/memory.max", "max");
        assert_eq!(limit("0::/system.slice/annals.service\n"), None);
        set("system.slice/memory.max", "3000");
        set("user.slice/memory.max", "1000");
        assert_eq!(limit("0::/system.slice/annals.service\n"), Some(3_000));
        set("memory/docker/1/memory.limit_in_bytes", "2000");
        assert_eq!(limit("5:cpu:/other\n4:hugetlb,memory:/docker/1\n0::/\n"), Some(2_000));
        set("memory.max", "4000");
        assert_eq!([limit("0::/not/mounted\n"), limit("")], [Some(4_000); 2]);
        set("system.slice/annals.service/memory.high", "2500");
        assert_eq!(limit("0::/system.slice/annals.service\n"), Some(2_500));
        set("memory/memory.stat", "cache 1\nhierarchical_memory_limit 1500\nhierarchical_memsw_limit 9");
        assert_eq!(limit("4:memory:/docker/1\n"), Some(1_500));
    }
}
