//! A file to import: its records as transaction data, and the transaction ids derived from its digest.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::path::{Path, PathBuf};

use annals_client::{Edn, TxId};
use annals_edn::{Code, Error, Keyword};
use annals_files::plan::{ALIAS, ID, NAME_TAG};
use annals_files::source::Records;
use annals_files::{Content, Converter};
use annals_files::{Plan, Quotes, Reading, Source};

use super::digits::Digits;
use super::effect::{Effect, entries};
use super::input::bytes_of;
use super::input::original;
use super::parallel::in_order;
use super::plan::{self, Line, Mode};
use super::replacement::Replacement;
use super::schema_records::SchemaRecords;
use super::stages::{KeyMembers, Stage, has_name, name_of};
use super::unpack::unpack;
use super::vectors::Vectors;
use crate::failure::prefixed;
use crate::options::ImportArguments;
use crate::report::Progress;

/// The number of records that a thread parses at a time.
const PART_RECORDS: usize = 1_000;

/// One file to import. A large one is read from a temporary copy, which cannot change meanwhile.
pub struct ImportFile {
    /// The path as given on the command line.
    pub path: PathBuf,
    /// The path of a file with its unpacked content, and what unpacking has not preserved.
    pub unpacked: (PathBuf, Vec<String>),
    /// Its records.
    pub source: Source,
    /// The column mapping. EDN needs none.
    plan: Option<Plan>,
    /// The number of earlier runs of this import that finished.
    pub run: u64,
    /// The t before this process sent a record. A later transaction that is replayed is its own retry.
    pub start_t: u64,
    /// The columns that are read as arrays.
    arrays: Vec<String>,
    /// The user has asked to remove formula guards.
    removes_guards: bool,
    /// What each record does to the database, once that is known.
    pub effects: Vec<Effect>,
    /// Whether each record is an entity map, once that is known. Others are blank, invalid or declarations.
    pub is_entity: Vec<bool>,
    /// For each record that repeats a key, the first record with that key.
    pub firsts: HashMap<usize, usize>,
    /// The records that change the schema, once they are known.
    pub schema: SchemaRecords,
    /// The keys by which records may refer to other records, once they are known.
    pub linked_keys: HashSet<Keyword>,
    /// The members of the unique composites, if the file has local names.
    pub key_members: KeyMembers,
    /// The attributes whose lists in EDN records are vectors, once they are known.
    pub vectors: Vectors,
    /// What the literals of EDN records are checked against, once that is known.
    pub digits: Digits,
    /// What its records replace, once that is known.
    pub replacement: Replacement,
    /// The records that are rejected because they contradict an earlier one, once they are known.
    pub conflicts: HashMap<usize, Conflict>,
    /// The ids of its records that this run may use although their entities are deleted.
    pub revived: HashSet<i64>,
    /// The digest of its bytes, and of the columns that its directories add.
    content: [u8; 32],
    /// The digest of its bytes and of the options that interpret them.
    digest: [u8; 32],
}

/// The reason why a record contradicts another one with the same key.
pub struct Conflict {
    /// The other record. It is the same one if that describes an entity twice.
    pub first: usize,
    /// The attribute whose values differ.
    pub attribute: Keyword,
}

impl ImportFile {
    /// Reads the file; `-` is standard input.
    pub fn read(path: &Path, reading: &Reading) -> Result<ImportFile, Error> {
        ImportFile::of(path, bytes_of(path)?, reading)
    }

    fn of(path: &Path, bytes: Content, reading: &Reading) -> Result<ImportFile, Error> {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&bytes);
        let in_file = |error| prefixed(path.display(), &error);
        let unpacked = unpack(path, bytes).map_err(in_file)?;
        for (name, value) in &unpacked.partition {
            hasher.update(format!("\0{name}\0{}", value.as_deref().unwrap_or("\0")).as_bytes());
        }
        let content = *hasher.finalize().as_bytes();
        let source = Source::read(&unpacked.path, unpacked.bytes, reading).map_err(in_file)?;
        source.check_has_records().map_err(in_file)?;
        Ok(ImportFile {
            path: path.to_path_buf(),
            unpacked: (unpacked.path, unpacked.notes),
            source,
            plan: None,
            run: 0,
            start_t: 0,
            arrays: Vec::new(),
            removes_guards: false,
            effects: Vec::new(),
            is_entity: Vec::new(),
            firsts: HashMap::new(),
            schema: SchemaRecords::default(),
            linked_keys: HashSet::new(),
            key_members: KeyMembers::default(),
            vectors: Vectors::default(),
            digits: Digits::default(),
            replacement: Replacement::default(),
            conflicts: HashMap::new(),
            revived: HashSet::new(),
            content,
            digest: content,
        })
    }

    /// Parses the `bytes` of the file, and applies the options of the command to its cells.
    pub fn open(path: &Path, bytes: Content, arguments: &ImportArguments) -> Result<ImportFile, Error> {
        let mut file = ImportFile::of(path, bytes, &arguments.reading())?;
        let arrays = arguments.arrays.iter().filter(|column| file.source.read_as_arrays(column));
        file.arrays = arrays.cloned().collect();
        if arguments.remove_guards {
            file.source.remove_guards();
            file.removes_guards = true;
        }
        Ok(file)
    }

    /// The columns that are read as arrays.
    pub fn arrays(&self) -> &[String] {
        &self.arrays
    }

    /// Returns a reader of entity maps. With `keys_only`, it may omit the values that identify no entity.
    pub fn entities(&self, keys_only: bool) -> Entities<'_> {
        let of_keys = self.plan.as_ref().filter(|_| keys_only).and_then(Converter::of_keys);
        let converter = of_keys.or_else(|| self.plan.as_ref().map(Converter::new));
        let records = converter.as_ref().map_or_else(|| self.source.records(), |it| it.records(&self.source));
        Entities { file: self, records, converter }
    }

    /// Returns a reader of entity maps as they are sent, in which an empty cell is nil if it can remove a value.
    pub fn whole_entities(&self) -> Entities<'_> {
        let mut entities = self.entities(false);
        if self.replacement.is_on {
            entities.records.keep_empty_cells();
        }
        entities
    }

    /// Calls `visit` in order with each record that is a valid entity map. See [`ImportFile::entities`] for `keys_only`.
    pub fn each_entity(&self, keys_only: bool, visit: impl FnMut(usize, Edn)) -> Result<(), Error> {
        self.each(|| self.entities(keys_only), |_| true, visit)
    }

    /// The same for the [`ImportFile::whole_entities`] of the records that are `wanted`.
    pub fn each_whole_entity(
        &self,
        wanted: impl Fn(usize) -> bool + Sync,
        visit: impl FnMut(usize, Edn),
    ) -> Result<(), Error> {
        self.each(|| self.whole_entities(), wanted, visit)
    }

    fn each<'a>(
        &'a self,
        reader: impl Fn() -> Entities<'a> + Sync,
        wanted: impl Fn(usize) -> bool + Sync,
        mut visit: impl FnMut(usize, Edn),
    ) -> Result<(), Error> {
        let message = format!("examining {}", self.path.display());
        let bar =
            Progress::start(Some(self.len() as u64), "{msg} {wide_bar} {pos}/{len} lines{pace}", message);
        let worker = || {
            let (mut entities, wanted) = (reader(), &wanted);
            move |part: usize| {
                let range = part * PART_RECORDS..self.len().min((part + 1) * PART_RECORDS);
                Vec::from_iter(
                    range.filter(|at| wanted(*at)).filter_map(|at| Some((at, entities.read(at).ok()??))),
                )
            }
        };
        in_order(self.len().div_ceil(PART_RECORDS), worker, |part| {
            part.into_iter().for_each(|(at, form)| visit(at, form));
            bar.inc(PART_RECORDS as u64);
            Ok(())
        })
    }

    /// The file stem. For a rejects file, it is that of the original file.
    pub fn name(&self) -> String {
        let name = self.unpacked.0.file_stem().filter(|_| self.path != Path::new("-"));
        name.map(|name| original(&name.to_string_lossy()).to_owned()).unwrap_or_default()
    }

    /// Whether it has the records that an import has rejected.
    pub fn is_retry(&self) -> bool {
        self.unpacked
            .0
            .file_stem()
            .is_some_and(|stem| stem.to_str().is_some_and(|stem| original(stem) != stem))
    }

    /// The column mapping, or `None` for EDN.
    pub fn plan(&self) -> Option<&Plan> {
        self.plan.as_ref()
    }

    /// Sets the column mapping. With a different mapping, the file has different transaction ids.
    pub fn follow(&mut self, plan: Plan, reading: &Reading) {
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"annals import 2\0").update(&self.digest).update(plan.fingerprint().as_bytes());
        hasher.update(b"\0").update(self.source.encoding.as_bytes());
        if let Some((sheet, _)) = self.source.sheet() {
            hasher.update(b"\0sheet\0").update(sheet.as_bytes());
        }
        for null in &reading.nulls {
            hasher.update(b"\0").update(null.as_bytes());
        }
        if let Some(path) = reading.records.as_deref().filter(|path| *path != ".") {
            hasher.update(b"\0records\0").update(path.strip_prefix('.').unwrap_or(path).as_bytes());
        }
        if let Some(line) = reading.header {
            hasher.update(b"\0header\0").update(&(line as u64).to_le_bytes());
        }
        if reading.quotes == Some(Quotes::None) {
            hasher.update(b"\0no quotes");
        }
        if self.removes_guards {
            hasher.update(b"\0no guards");
        }
        for column in &self.arrays {
            hasher.update(b"\0array\0").update(column.as_bytes());
        }
        self.digest = *hasher.finalize().as_bytes();
        self.plan = Some(plan);
    }

    /// The number of record positions, some of which may be empty.
    pub(crate) fn len(&self) -> usize {
        self.source.len()
    }

    /// True if records refer to each other by local names.
    pub fn has_names(&self) -> bool {
        self.source.holds(if self.plan.is_some() { ID } else { NAME_TAG })
    }

    /// Returns a reader of the parts of the records that belong to `stage`.
    pub fn lines<'a>(&'a self, unique: &'a HashSet<Keyword>, stage: &'a Stage) -> Lines<'a> {
        Lines {
            file: self,
            entities: self.whole_entities(),
            unique,
            stage,
            names: HashSet::new(),
            empty: Vec::new(),
        }
    }

    /// True if importing the file repeatedly creates no duplicates: every entity in it is identified by one of
    /// `identities`, or already exists.
    pub fn is_repeatable(&self, identities: &HashSet<Keyword>) -> bool {
        let stage = Stage::Whole;
        let mut lines = self.lines(identities, &stage);
        (0..self.len()).all(|at| !matches!(lines.read(at), Ok(Some(line)) if line.only_once))
    }

    /// Whether replacing may have another effect than merging. The file must be set to replace.
    pub fn depends_on_replacing(&self) -> Result<bool, Error> {
        let mut depends = !self.conflicts.is_empty();
        // An entity with a local name gets its references when it exists.
        let differs = |form: &Edn| {
            self.replacement.is_needed(form)
                || (name_of(form).is_some() && entries(form).filter(|(_, it)| has_name(it)).count() > 1)
        };
        self.each_whole_entity(|_| true, |_, form| depends = depends || differs(&form))?;
        Ok(depends)
    }

    /// The id of the transaction that holds exactly `lines` of this file, imported into `database`.
    pub fn id(&self, database: &str, stage: &Stage, lines: Range<usize>) -> TxId {
        let mut hasher = self.hasher(database, self.run);
        hasher.update(&(lines.start as u64).to_le_bytes()).update(&(lines.end as u64).to_le_bytes());
        hasher.update(stage.mark());
        id_of(&hasher)
    }

    /// The id of a marker transaction of a run. Runs are numbered from 0.
    pub fn mark_id(&self, database: &str, run: u64, mark: &str) -> TxId {
        let mut hasher = self.hasher(database, run);
        hasher.update(mark.as_bytes());
        id_of(&hasher)
    }

    /// The id of the transaction that records the first column mapping for these `options`. It does not depend on the
    /// current mapping.
    pub fn origin_id(&self, database: &str, options: &str) -> TxId {
        let (start, name) = (b"annals import origin".as_slice(), self.name());
        id_of_parts(&[start, database.as_bytes(), &self.content, name.as_bytes(), options.as_bytes()])
    }

    fn hasher(&self, database: &str, run: u64) -> blake3::Hasher {
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"annals import 1\0").update(database.as_bytes()).update(b"\0").update(&self.digest);
        if run > 0 {
            hasher.update(b"run\0").update(&run.to_le_bytes());
        }
        hasher
    }

    /// The id of one line's own transaction: never that of a batch, not even of a batch of one line.
    pub fn line_id(&self, database: &str, stage: &Stage, at: usize) -> TxId {
        self.id(database, stage, at..usize::MAX - at)
    }
}

/// Reads the records of a file as entity maps.
pub struct Entities<'a> {
    file: &'a ImportFile,
    records: Records<'a>,
    /// EDN needs none.
    converter: Option<Converter<'a>>,
}

impl Entities<'_> {
    /// The entity map of record `at`, if it has one.
    ///
    /// # Errors
    /// The record cannot be parsed, or is not an entity map.
    pub fn read(&mut self, at: usize) -> Result<Option<Edn>, Error> {
        Ok(self.read_converted(at)?.map(|(form, _)| form))
    }

    /// The same, and whether the map differs from the text of the record.
    fn read_converted(&mut self, at: usize) -> Result<Option<(Edn, bool)>, Error> {
        let ImportFile { source, vectors, digits, replacement, conflicts, .. } = self.file;
        if let Some(Conflict { attribute, .. }) = conflicts.get(&at) {
            let message = format!("{attribute} differs from another record with the same key");
            return Err(Error::new(Code::DatomsConflict, message)
                .with("attribute", attribute)
                .hint("remove one of them; --merge keeps the last value, and joins lists"));
        }
        let form = match &self.converter {
            Some(converter) => self.records.read(at)?.map_or(Ok(None), |record| converter.entity(&record))?,
            None => plan::map_in(source.piece(at))?.filter(|form| form.get(ALIAS).is_none()),
        };
        let Some(mut form) = form else { return Ok(None) };
        let is_converted = self.converter.is_some()
            || (vectors.convert(&mut form)? | digits.check(&mut form, source.piece(at))?);
        let has_idle_nils = replacement.drop_idle_nils(&mut form);
        Ok(Some((form, is_converted || has_idle_nils)))
    }
}

/// Reads the records of a file as transaction data.
pub struct Lines<'a> {
    file: &'a ImportFile,
    entities: Entities<'a>,
    unique: &'a HashSet<Keyword>,
    stage: &'a Stage,
    /// The local names of the records read so far.
    names: HashSet<String>,
    /// The records read so far that have no value.
    empty: Vec<usize>,
}

impl Lines<'_> {
    /// The records that were skipped because they have no value to import.
    pub fn into_empty(self) -> Vec<usize> {
        self.empty
    }

    /// The transaction data of record `at`, or `None` if it has none in this stage. Records must be read in order.
    ///
    /// # Errors
    /// The record cannot be parsed, or is not an entity map.
    pub fn read(&mut self, at: usize) -> Result<Option<Line>, Error> {
        let piece = self.file.source.piece(at);
        let Some((form, is_converted)) = self.entities.read_converted(at)? else { return Ok(None) };
        if self.file.plan.is_some() && form.as_map().is_some_and(<[_]>::is_empty) {
            self.empty.push(at);
            return Ok(None);
        }
        let is_partial = self.file.replacement.is_partial(&form);
        if !is_converted && matches!(self.stage, Stage::Whole) {
            // Send the original text, so that error spans refer to it.
            let text = piece[..form.span.end as usize].to_string();
            return Ok(Some(self.line(at, &form, text, is_partial)));
        }
        let name = name_of(&form).map(str::to_owned).filter(|_| !matches!(self.stage, Stage::Whole));
        let repeated = name.as_ref().is_some_and(|name| !self.names.insert(name.clone()));
        let part = match self.stage {
            // A constraint would reject the entities that are still incomplete.
            stage if name.is_none() && self.file.schema.trailing.contains_key(&at) => {
                matches!(stage, Stage::Whole | Stage::References(_)).then_some(form)
            }
            stage => stage.part(form, repeated, &self.file.key_members),
        };
        let Some(form) = part else { return Ok(None) };
        let line = self.line(at, &form, form.to_string(), is_partial);
        Ok(Some(match (self.stage, name) {
            (Stage::Whole, _) => line,
            (Stage::References(names), Some(name)) if !names.contains_key(&name) => {
                return Err(unmade(&name));
            }
            // The entity already exists, and this adds its references.
            (Stage::References(_), Some(_)) => line.among_others(!repeated),
            (stage, _) => line.among_others(matches!(stage, Stage::Reserved)),
        }))
    }

    fn line(&self, at: usize, form: &Edn, text: String, is_partial: bool) -> Line {
        let replacement = &self.file.replacement;
        let mut line = Line::new(at, form, text, self.unique, replacement.owners().filter(|_| !is_partial));
        if replacement.is_on && replacement.is_needed(form) {
            line.mode = if is_partial { Mode::Merges } else { Mode::Replaces };
        }
        line
    }
}

/// The error for later parts of a rejected entity, which must not be imported partially.
fn unmade(name: &str) -> Error {
    Error::new(Code::NotAnEntity, format!("the first record named {name:?} was not imported"))
        .hint("correct that record, then import both records")
}

/// A transaction id that is derived from `parts`.
pub fn id_of_parts(parts: &[&[u8]]) -> TxId {
    let mut hasher = blake3::Hasher::new();
    for part in parts {
        hasher.update(part).update(b"\0");
    }
    id_of(&hasher)
}

fn id_of(hasher: &blake3::Hasher) -> TxId {
    let mut id = [0; 16];
    id.copy_from_slice(&hasher.finalize().as_bytes()[..16]);
    TxId::of_digest(id)
}

#[cfg(test)]
mod tests {
    use super::super::stages::Names;
    use super::*;

    #[test]
    fn nothing_is_added_to_an_entity_that_was_refused() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.edn");
        let text =
            "{:db/id #annals/name \"a\" :x 1 :y #annals/name \"b\"}\n{:db/id #annals/name \"a\" :x 2}\n";
        std::fs::write(&path, text).unwrap();
        let file = ImportFile::read(&path, &Reading::default()).unwrap();
        let unique = HashSet::new();
        let references = |names: Names| {
            let stage = Stage::References(names);
            let mut lines = file.lines(&unique, &stage);
            [0, 1].map(|at| lines.read(at).ok().flatten().map(|line| (line.text, line.is_rest)))
        };
        let (added, whole) = ("{:db/id 7 :y \"b\"}".to_owned(), "{:db/id 7 :x 2}".to_owned());
        let known = Names::new(HashMap::from([("a".to_owned(), 7)]));
        assert_eq!(references(known), [Some((added, true)), Some((whole, false))]);
        assert_eq!(references(Names::default()), [None, None]);
    }

    #[test]
    fn ids_follow_from_content_database_and_range() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.edn");
        let read = |text: &str| {
            std::fs::write(&path, text).unwrap();
            ImportFile::read(&path, &Reading::default()).unwrap()
        };
        let (file, again) = (read("{:a 1}\n{:a 2}\n"), read("{:a 1}\n{:a 2}\n"));
        let (whole, later) = (Stage::Whole, Stage::Entities);
        assert_eq!(file.id("x", &whole, 0..2), again.id("x", &whole, 0..2));
        assert_ne!(file.id("x", &whole, 0..2), file.id("y", &whole, 0..2));
        assert_ne!(file.id("x", &whole, 0..2), file.id("x", &whole, 0..1));
        assert_ne!(file.id("x", &whole, 0..2), file.id("x", &later, 0..2));
        assert_ne!(file.id("x", &whole, 0..1), file.line_id("x", &whole, 0));
        assert_ne!(read("{:a 1}\n{:a 3}\n").id("x", &whole, 0..2), file.id("x", &whole, 0..2));
        let next = ImportFile { run: 1, ..again };
        assert_ne!(next.id("x", &whole, 0..2), file.id("x", &whole, 0..2));
        assert_eq!(next.mark_id("x", 0, "begun"), file.mark_id("x", 0, "begun"));
        assert_ne!(next.mark_id("x", 1, "begun"), file.mark_id("x", 0, "begun"));
    }
}
