//! A backend that calls a test before and after each request, so that the test can pause, fail or count it.

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use annals_db::build::SegmentSink;
use annals_db::segment::Hash;
use bytes::Bytes;

use crate::backend::memory::Memory;
use crate::backend::shared::{SharedBackend, Tagged};
use crate::backend::{Backend, Found};
use crate::standalone::{Policy, Standalone};
use crate::{Caches, Result};

/// A point at which a process can be interrupted.
#[derive(Debug)]
pub(super) enum Call<'a> {
    Get(&'a [String]),
    List,
    /// between the entries and the roots of one listing
    Listing,
    Create(&'a str, &'a Bytes),
    /// the file exists, but the response has not arrived
    Created(&'a str),
    Remove,
    Segments,
}

pub(super) struct Hooked {
    pub(super) files: Arc<Memory>,
    pub(super) hook: Box<dyn Fn(Call<'_>) -> Result<()> + Send + Sync>,
    /// whether independent requests are concurrent
    pub(super) is_afar: bool,
    /// whether every create is sent twice, as after a lost response
    pub(super) is_retrying: bool,
    /// the name after which each listing of a log has begun
    pub(super) offsets: Arc<Mutex<Vec<String>>>,
}

impl Hooked {
    pub(super) fn new(
        files: &Arc<Memory>,
        hook: impl Fn(Call<'_>) -> Result<()> + Send + Sync + 'static,
    ) -> Hooked {
        Hooked {
            files: files.clone(),
            hook: Box::new(hook),
            is_afar: false,
            is_retrying: false,
            offsets: Arc::default(),
        }
    }

    /// A process without a grace period, which indexes after three entries.
    pub(super) fn open(self, is_remote: bool) -> Result<Standalone> {
        let policy = Policy { is_remote, grace: Duration::ZERO, index_entries: 3, index_bytes: u64::MAX };
        Ok(Standalone::of("test".into(), Arc::new(self), policy, &Caches::default())?.unwrap())
    }
}

impl Backend for Hooked {
    fn make(&self) -> Result<()> {
        Ok(())
    }

    fn check_writable(&self) -> Result<()> {
        Ok(())
    }

    fn is_afar(&self) -> bool {
        self.is_afar
    }

    fn read(&self, hashes: &[Hash]) -> Vec<Result<Bytes>> {
        match (self.hook)(Call::Segments) {
            Ok(()) => self.files.read(hashes),
            Err(error) => vec![Err(error); hashes.len()],
        }
    }

    fn have(&self, hashes: &[Hash]) -> Result<Vec<bool>> {
        self.files.have(hashes)
    }

    fn set_aside(&self, _: &Hash) -> Result<()> {
        unreachable!()
    }

    fn sink(&self) -> Box<dyn SegmentSink + '_> {
        Box::new(self)
    }

    fn text(&self, name: &str) -> Result<Option<String>> {
        (self.hook)(Call::Get(&[name.to_owned()]))?;
        self.files.text(name)
    }

    fn put_text(&self, _: &str, _: &str) -> Result<()> {
        unreachable!()
    }

    fn replace_text(&self, _: &str, _: &str) -> Result<()> {
        unreachable!()
    }

    /// A listing is in order, but not atomic.
    fn names(&self, folder: &str) -> Result<Vec<String>> {
        (self.hook)(Call::List)?;
        let is_root = |name: &String| name.contains("roots/");
        let mut names: Vec<_> = self.files.names(folder)?.into_iter().filter(|name| !is_root(name)).collect();
        (self.hook)(Call::Listing)?;
        names.extend(self.files.names(folder)?.into_iter().filter(is_root));
        Ok(names)
    }

    fn segments(&self) -> Result<Vec<Found>> {
        (self.hook)(Call::List)?;
        self.files.segments()
    }

    fn remove(&self, names: Vec<String>) -> Result<()> {
        // The protocol must not depend on the order of deletions.
        names.into_iter().rev().try_for_each(|name| {
            (self.hook)(Call::Remove)?;
            self.files.remove(vec![name])
        })
    }
}

impl SharedBackend for Hooked {
    fn get(&self, names: &[String]) -> Result<Vec<Option<Bytes>>> {
        if !names.is_empty() {
            (self.hook)(Call::Get(names))?;
        }
        self.files.get(names)
    }

    fn get_tagged(&self, names: &[String]) -> Result<Vec<Option<Tagged<Bytes>>>> {
        let tagged = |bytes: Bytes| (bytes.clone(), Some(Hash::of(&bytes).to_hex()));
        Ok(self.get(names)?.into_iter().map(|found| found.map(tagged)).collect())
    }

    /// Like [`Hooked::names`], it is not atomic.
    fn names_after(&self, folder: &str, after: &str) -> Result<Vec<Tagged<String>>> {
        let list = |are_roots: bool| -> Result<Vec<Tagged<String>>> {
            let names = self.files.names(folder)?.into_iter();
            let names = names.filter(|name| name.as_str() > after && name.starts_with("roots/") == are_roots);
            let tag = |name: &str| Some(Hash::of(&self.files.content(&format!("{folder}/{name}"))?).to_hex());
            Ok(names.map(|name| (name.clone(), tag(&name))).collect())
        };
        self.offsets.lock().unwrap().push(after.to_owned());
        (self.hook)(Call::List)?;
        let entries = list(false)?;
        (self.hook)(Call::Listing)?;
        Ok([entries, list(true)?].concat())
    }

    fn create_or_get(&self, name: &str, bytes: &Bytes) -> Result<Bytes> {
        let attempt = || -> Result<Bytes> {
            (self.hook)(Call::Create(name, bytes))?;
            let held = self.files.create_or_get(name, bytes)?;
            (self.hook)(Call::Created(name)).map(|()| held)
        };
        if self.is_retrying { attempt().and_then(|_| attempt()) } else { attempt() }
    }

    fn write_times(&self, folder: &str) -> Result<Vec<(String, SystemTime)>> {
        (self.hook)(Call::List)?;
        self.files.write_times(folder)
    }

    fn occupant(&self) -> Result<Option<String>> {
        self.files.occupant()
    }
}

impl SegmentSink for &Hooked {
    fn put(&mut self, hash: Hash, stored: &[u8]) -> Result<()> {
        (self.hook)(Call::Segments)?;
        self.files.sink().put(hash, stored)
    }
}
