//! Files in the memory of this process, for the standalone store `memory:`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

use annals_db::build::SegmentSink;
use annals_db::segment::Hash;
use annals_db::segment::port::missing;
use bytes::Bytes;

use super::shared::SharedBackend;
use super::{Backend, Found, segment, segment_hash};
use crate::Result;

/// Files by name, each with the time at which it was written.
#[derive(Default)]
pub(crate) struct Memory(Mutex<BTreeMap<String, (Bytes, SystemTime)>>);

impl Memory {
    fn files(&self) -> MutexGuard<'_, BTreeMap<String, (Bytes, SystemTime)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The content of a file.
    pub(crate) fn content(&self, name: &str) -> Option<Bytes> {
        self.files().get(name).map(|(bytes, _)| bytes.clone())
    }

    /// Creates or replaces a file.
    pub(crate) fn insert(&self, name: String, bytes: &[u8]) {
        self.files().insert(name, (Bytes::copy_from_slice(bytes), SystemTime::now()));
    }
}

impl Backend for Memory {
    fn make(&self) -> Result<()> {
        Ok(())
    }

    fn check_writable(&self) -> Result<()> {
        Ok(())
    }

    fn read(&self, hashes: &[Hash]) -> Vec<Result<Bytes>> {
        hashes.iter().map(|hash| self.content(&segment(hash)).ok_or_else(|| missing(hash))).collect()
    }

    fn have(&self, hashes: &[Hash]) -> Result<Vec<bool>> {
        Ok(hashes.iter().map(|hash| self.content(&segment(hash)).is_some()).collect())
    }

    fn sink(&self) -> Box<dyn SegmentSink + '_> {
        Box::new(self)
    }

    fn text(&self, name: &str) -> Result<Option<String>> {
        Ok(self.content(name).map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    fn put_text(&self, name: &str, text: &str) -> Result<()> {
        self.create_or_get(name, &Bytes::copy_from_slice(text.as_bytes())).map(drop)
    }

    fn replace_text(&self, name: &str, text: &str) -> Result<()> {
        self.insert(name.to_owned(), text.as_bytes());
        Ok(())
    }

    fn names(&self, folder: &str) -> Result<Vec<String>> {
        Ok(self.write_times(folder)?.into_iter().map(|(name, _)| name).collect())
    }

    fn segments(&self) -> Result<Vec<Found>> {
        let found = |(name, (bytes, written)): (&String, &(Bytes, SystemTime))| {
            Some(Found { hash: segment_hash(name)?, bytes: bytes.len() as u64, written: *written })
        };
        Ok(self.files().iter().filter_map(found).collect())
    }

    fn remove(&self, names: Vec<String>) -> Result<()> {
        let mut files = self.files();
        for name in names {
            files.remove(&name);
        }
        Ok(())
    }
}

impl SharedBackend for Memory {
    fn get(&self, names: &[String]) -> Result<Vec<Option<Bytes>>> {
        Ok(names.iter().map(|name| self.content(name)).collect())
    }

    fn create_or_get(&self, name: &str, bytes: &Bytes) -> Result<Bytes> {
        let mut files = self.files();
        Ok(files.entry(name.to_owned()).or_insert_with(|| (bytes.clone(), SystemTime::now())).0.clone())
    }

    fn write_times(&self, folder: &str) -> Result<Vec<(String, SystemTime)>> {
        let (files, prefix) = (self.files(), format!("{folder}/"));
        let following = files.range(prefix.clone()..);
        Ok(following
            .map_while(|(name, (_, written))| Some((name.strip_prefix(&prefix)?.to_owned(), *written)))
            .collect())
    }

    fn occupant(&self) -> Result<Option<String>> {
        Ok(self.files().keys().next().cloned())
    }

    fn can_lose_files(&self) -> bool {
        false
    }
}

impl SegmentSink for &Memory {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        self.insert(segment(&hash), stored);
        Ok(())
    }
}
