//! Tracks the greatest file name in directories with inotify, so that a writer need not list its log for each commit.
//!
//! The kernel queues an event before the call that creates a file returns, so the result is as current as a listing.
//! If events may have been missed, there is no result, and the caller lists the directory.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::io::Errno;

/// The number of calls before watching starts, or starts again after a failure. A user has few inotify instances, and
/// closing one is slow, so a process that commits only a few times does without.
const UNWATCHED_CALLS: u32 = 64;
/// Further directories are not watched.
const MAX_DIRECTORIES: usize = 256;
/// ext4, XFS, Btrfs, ZFS, tmpfs and overlayfs. Others may change without the knowledge of this kernel.
const LOCAL_TYPES: [u32; 6] = [0xEF53, 0x5846_5342, 0x9123_683E, 0x2FC1_2FC1, 0x0102_1994, 0x794C_7630];

/// The watched directories of one store.
#[derive(Default)]
pub(super) struct Watches {
    calls: u32,
    inotify: Option<OwnedFd>,
    /// the watch descriptor by device and inode, because a path can come to refer to another directory
    descriptors: HashMap<(u64, u64), i32>,
    /// by watch descriptor: no file has a greater name
    bounds: HashMap<i32, Vec<u8>>,
}

impl Watches {
    /// False only if no file in `directory` has a greater name than `name`.
    pub(super) fn may_have_after(&mut self, directory: &Path, name: &str) -> bool {
        if self.calls < UNWATCHED_CALLS {
            self.calls += 1;
            return true;
        }
        match self.bound(directory) {
            Ok(bound) => bound.is_none_or(|bound| bound > name.as_bytes()),
            Err(_) => {
                *self = Watches::default();
                true
            }
        }
    }

    fn bound(&mut self, directory: &Path) -> io::Result<Option<&[u8]>> {
        let Ok(id) = identity(directory) else { return Ok(None) };
        if !self.descriptors.contains_key(&id) && self.descriptors.len() < MAX_DIRECTORIES {
            self.watch(directory, id)?;
        }
        self.read_events()?;
        Ok(self.descriptors.get(&id).and_then(|watch| self.bounds.get(watch)).map(Vec::as_slice))
    }

    fn watch(&mut self, directory: &Path, id: (u64, u64)) -> io::Result<()> {
        if !LOCAL_TYPES.contains(&(rustix::fs::statfs(directory)?.f_type as u32)) {
            return Ok(());
        }
        let inotify = match &mut self.inotify {
            Some(inotify) => inotify,
            none => none.insert(inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?),
        };
        let watch = inotify::add_watch(&*inotify, directory, WatchFlags::CREATE | WatchFlags::MOVED_TO)?;
        let mut bound = Vec::new();
        for entry in fs::read_dir(directory)? {
            bound = bound.max(entry?.file_name().into_vec());
        }
        if identity(directory)? != id {
            return Err(io::Error::other("the directory was replaced"));
        }
        self.descriptors.insert(id, watch);
        self.bounds.insert(watch, bound);
        Ok(())
    }

    fn read_events(&mut self) -> io::Result<()> {
        let Some(inotify) = &self.inotify else { return Ok(()) };
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(inotify, &mut buffer);
        loop {
            let event = match events.next() {
                Err(Errno::AGAIN) => return Ok(()),
                event => event?,
            };
            let (Some(name), Some(bound)) = (event.file_name(), self.bounds.get_mut(&event.wd())) else {
                return Err(io::Error::other("the queue overflowed, or a directory was removed"));
            };
            if name.to_bytes() > bound.as_slice() {
                name.to_bytes().clone_into(bound);
            }
        }
    }
}

fn identity(directory: &Path) -> io::Result<(u64, u64)> {
    fs::metadata(directory).map(|about| (about.dev(), about.ino()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_file_is_noticed_however_it_appears() {
        for how in ["before", "created", "renamed", "linked", "parent replaced", "directory recreated"] {
            let top = tempfile::tempdir().unwrap();
            let path = |name: &str| top.path().join(name);
            let create =
                |name: &str| fs::create_dir_all(path("log/entries")).and_then(|()| fs::write(path(name), ""));
            create("draft").unwrap();
            create(if how == "before" { "log/entries/7" } else { "log/entries/1" }).unwrap();
            let mut watches = Watches { calls: UNWATCHED_CALLS, ..Watches::default() };
            assert_eq!(watches.may_have_after(&path("log/entries"), "7"), watches.inotify.is_none());
            let changed = match how {
                "before" => Ok(()),
                "created" => create("log/entries/7"),
                "renamed" => fs::rename(path("draft"), path("log/entries/7")),
                "linked" => fs::hard_link(path("draft"), path("log/entries/7")),
                "parent replaced" => {
                    fs::rename(path("log"), path("old")).and_then(|()| create("log/entries/7"))
                }
                _ => fs::remove_dir_all(path("log")).and_then(|()| create("log/entries/7")),
            };
            changed.unwrap();
            assert!(
                (0..2 * UNWATCHED_CALLS).all(|_| watches.may_have_after(&path("log/entries"), "1")),
                "{how}"
            );
            assert_eq!(watches.may_have_after(&path("log/entries"), "7"), watches.inotify.is_none(), "{how}");
        }
    }
}
