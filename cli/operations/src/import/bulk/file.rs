//! Loads the records of a file. Those that are rejected, and the constraints at its end, are left for transactions.

use std::ops::Range;

use annals_db::segment::Base;
use annals_db::{Db, TxBody};
use annals_edn::{Code, Edn, Error};

use super::evaluate::Evaluator;
use super::links::Links;
use super::{Load, Target, declined, finish};
use crate::import::file::{Entities, ImportFile};
use crate::import::loaded::{Loaded, batches_of_load};
use crate::import::parallel::in_order;
use crate::import::replacement::REPLACE;
use crate::import::runs;
use crate::import::stages::has_name;
use crate::report::Progress;

/// The maximum number of records that are left for transactions, which the load must list in one value.
const MAX_LEFT: usize = 50_000;

/// The outcome of consecutive records.
#[derive(Default)]
struct Part {
    bodies: Vec<TxBody>,
    /// The records that are left, each with the code of its rejection if that could depend on other records.
    left: Vec<(usize, Option<Code>)>,
    records: usize,
}

/// The records of one file, as transactions.
struct Records<'a> {
    file: &'a ImportFile,
    links: Links,
    evaluator: Evaluator,
}

impl Target<'_> {
    /// Loads `file` in transactions of at most `batch` records. See [`Target::load`].
    pub async fn load_file(&self, file: &ImportFile, batch: u32) -> Result<Option<Loaded>, Error> {
        let build = |base: &Base, scratch: &_, evaluation| {
            let links = Links::of(file, &Db::open(base.clone()))?;
            let Load { mut loader, evaluator } = Load::new(base, scratch, evaluation, links.reserved)?;
            let (id, text) = runs::start_of_load(self.database, file, batch);
            loader.append(evaluator.marker(id, &text)?)?;
            let (records, mut datoms) = (Records { file, links, evaluator }, 0);
            let left = records.evaluate(batch as usize, |body| {
                // The instant is a datom too.
                datoms += body.datoms.len() as u64 + 1;
                loader.append(body)
            })?;
            let loaded = Loaded { left: left.iter().map(|(at, _)| *at).collect(), datoms: Some(datoms) };
            let (id, text) = runs::end_of_load(self.database, file, &loaded.left);
            loader.append(records.evaluator.marker(id, &text)?)?;
            let root = finish(loader)?;
            records.check_rejections(&Db::open(root.clone()), &left)?;
            Ok((root, loaded))
        };
        self.load(build).await
    }
}

impl Records<'_> {
    /// Passes the transactions to `append`, and returns the records that are left.
    fn evaluate(
        &self,
        batch: usize,
        mut append: impl FnMut(TxBody) -> Result<(), Error>,
    ) -> Result<Vec<(usize, Option<Code>)>, Error> {
        let (file, mut left) = (self.file, Vec::new());
        let (ranges, has_names) = (batches_of_load(file, batch), file.has_names());
        let message = format!("loading {}", file.path.display());
        let bar =
            Progress::start(Some(file.len() as u64), "{msg} {wide_bar} {pos}/{len} lines{pace}", message);
        let worker = || {
            let (mut entities, ranges) = (file.entities(false), &ranges);
            move |number: usize| self.part(&mut entities, ranges[number].clone())
        };
        in_order(ranges.len(), worker, |part| {
            let part = part?;
            for (at, code) in &part.left {
                // Other records may refer to it, and the file of rejected records would need their ids.
                let is_linked = has_names || (code.is_some() && !self.links.is_empty());
                if is_linked && file.schema.trailing.get(at).is_none_or(has_name) {
                    return Err(self.declined(*at, "cannot be loaded, and the records refer to each other"));
                }
            }
            left.extend(part.left);
            if left.len() > MAX_LEFT {
                return Err(declined(format!("more than {MAX_LEFT} records cannot be loaded")));
            }
            bar.inc(part.records as u64);
            part.bodies.into_iter().try_for_each(&mut append)
        })?;
        Ok(left)
    }

    /// Evaluates records together, or else one at a time.
    fn part(&self, entities: &mut Entities<'_>, range: Range<usize>) -> Result<Part, Error> {
        let (db, mut part) = (&self.evaluator.db, Part { records: range.len(), ..Part::default() });
        let (mut indexes, mut forms) = (Vec::with_capacity(range.len()), Vec::with_capacity(range.len()));
        for at in range {
            match entities.read(at) {
                Ok(None) => {}
                Ok(Some(mut form)) if self.is_data(at, &form) => {
                    self.links.resolve(at, &mut form, db);
                    indexes.push(at);
                    forms.push(form);
                }
                _ => part.left.push((at, None)),
            }
        }
        let tx_data = self.transaction(forms);
        if let Ok(body) = self.evaluator.evaluate(db, &tx_data)? {
            part.bodies.extend((!indexes.is_empty()).then_some(body));
            return Ok(part);
        }
        for (at, form) in indexes.into_iter().zip(tx_data.as_vector().unwrap_or_default()) {
            match self.evaluator.evaluate(db, &self.transaction(vec![form.clone()]))? {
                Ok(body) => part.bodies.push(body),
                Err(error) => part.left.push((at, Some(error.code()))),
            }
        }
        part.left.sort_unstable_by_key(|(at, _)| *at);
        Ok(part)
    }

    /// The records are new, but a nested map may identify an existing entity. If it replaces a value, the load is declined.
    fn transaction(&self, mut forms: Vec<Edn>) -> Edn {
        forms.extend(self.file.replacement.is_on.then(|| Edn::vector(vec![Edn::keyword(REPLACE)])));
        Edn::vector(forms)
    }

    /// False for a final constraint, and for a record that is reported as skipped.
    fn is_data(&self, at: usize, form: &Edn) -> bool {
        let is_empty = self.file.plan().is_some() && form.as_map().is_some_and(<[_]>::is_empty);
        !is_empty && !self.file.schema.trailing.contains_key(&at)
    }

    /// A load only adds facts. A record that is rejected in the same way before and after it is rejected in between too.
    fn check_rejections(&self, loaded: &Db, left: &[(usize, Option<Code>)]) -> Result<(), Error> {
        let mut entities = self.file.entities(false);
        for (at, code) in left.iter().filter(|(_, code)| code.is_some()) {
            let outcome =
                self.evaluator.evaluate(loaded, &self.transaction(Vec::from_iter(entities.read(*at)?)))?;
            if outcome.err().map(|error| error.code()) != *code {
                return Err(self.declined(*at, "depends on other records"));
            }
        }
        Ok(())
    }

    fn declined(&self, at: usize, reason: &str) -> Error {
        declined(format!("line {} of {} {reason}", self.file.source.line(at), self.file.path.display()))
    }
}
