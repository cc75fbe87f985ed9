//! Index pull: scans an index and applies a pull pattern to each entity.

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

use annals_db::{
    Attribute, Batch, Cardinality, Columns, Db, Direction, EntityId, Index, Key, Range, Scan, Value,
    ValueRef, ValueType,
};
use annals_db::{shorten_to_page, to_the_end};
use annals_edn::{Code, Dialect, Edn, Error};

use super::Pull;
use crate::syntax::pull_pattern::Pattern;
use crate::values::datum::Datum;
use crate::values::identify;
use crate::values::saturating_usize;

/// An index pull on one attribute. `:avet` yields the entities that have the attribute, ordered by value. `:aevt`
/// yields the referenced entities, ordered by the referencing entity.
#[derive(Clone, Debug)]
pub struct IndexPull {
    /// The attribute to scan.
    pub attribute: Arc<Attribute>,
    /// [`Index::Avet`] or [`Index::Aevt`]
    pub index: Index,
    /// The inclusive start position: a value, or an entity as a ref. `None` starts at the first entry in the scan
    /// direction.
    pub start: Option<Value>,
    /// Whether to scan in descending order.
    pub reverse: bool,
    /// The number of entities to skip, in the scan direction.
    pub offset: usize,
    /// The maximum number of entities.
    pub limit: Option<usize>,
    /// The pull pattern.
    pub selector: Pattern,
}

/// Runs the request `{:index :avet :selector […] :start [:a v?] :reverse b :offset n :limit n}`.
///
/// # Errors
/// `INVALID_PULL`, `ATTRIBUTE_NOT_INDEXED`, and the errors of [`Pattern::parse`] and [`Pull`].
pub fn index_pull(db: &Db, request: &Edn) -> Result<Vec<Edn>, Error> {
    IndexPull::parse(db, request)?.run(db)
}

impl IndexPull {
    /// Parses a request map.
    ///
    /// # Errors
    /// The same as [`index_pull`].
    pub fn parse(db: &Db, request: &Edn) -> Result<IndexPull, Error> {
        let invalid = |message: &str| Error::new(Code::InvalidPull, message).at(request.span);
        let index = match request.get("index").and_then(Edn::as_keyword).map(|name| name.as_str()) {
            Some("avet") => Index::Avet,
            Some("aevt") => Index::Aevt,
            _ => return Err(invalid("the index of index-pull must be :avet or :aevt")),
        };
        let selector = request.get("selector").ok_or_else(|| invalid("index-pull requires a :selector"))?;
        let Some(start) = request.get("start").and_then(Edn::as_seq) else {
            return Err(invalid("the :start of index-pull must be a vector of an attribute and a value"));
        };
        let reverse =
            ["reverse", "reverse?"].iter().any(|key| request.get(key).and_then(Edn::as_bool) == Some(true));
        let number = |key: &str| match request.get(key).filter(|form| !form.is_nil()) {
            None => Ok(None),
            Some(form) => match form.as_long() {
                Some(n) if n >= 0 => Ok(Some(saturating_usize(n as u64))),
                Some(-1) => Ok(None),
                _ => Err(invalid("offset and limit must be non-negative integers")),
            },
        };
        let (offset, limit) = (number("offset")?.unwrap_or(0), number("limit")?);
        let asked = IndexPull::new(db, index, selector, start)?;
        Ok(IndexPull { reverse, offset, limit, ..asked })
    }

    /// Creates a forward scan of `index` without a limit. `start` is an attribute, optionally followed by a value or
    /// entity.
    ///
    /// # Errors
    /// The same as [`index_pull`].
    pub fn new(db: &Db, index: Index, selector: &Edn, start: &[Edn]) -> Result<IndexPull, Error> {
        let selector = Pattern::parse(selector)?;
        let [attribute, rest @ ..] = start else {
            let message = "the :start of index-pull requires an attribute, optionally followed by a value";
            return Err(Error::new(Code::InvalidPull, message));
        };
        let attribute =
            identify::attribute(db, &Datum::from_edn(attribute)?).map_err(|e| e.at(attribute.span))?;
        check(index, &attribute, rest)?;
        let start = match rest {
            [] => None,
            [start] => Some(start_value(db, index, &attribute, start)?),
            [_, extra, ..] => {
                let message = format!(
                    "unexpected {extra}: the :start of index-pull takes only an attribute and a value"
                );
                return Err(Error::new(Code::InvalidPull, message).at(extra.span));
            }
        };
        Ok(IndexPull { attribute, index, start, reverse: false, offset: 0, limit: None, selector })
    }

    /// The same request in `dialect`. A new one is native.
    #[must_use]
    pub fn with_dialect(self, dialect: Dialect) -> IndexPull {
        IndexPull { selector: self.selector.with_dialect(dialect), ..self }
    }

    /// Scans the index and pulls each entity.
    ///
    /// # Errors
    /// The same as [`Pull`].
    pub fn run(&self, db: &Db) -> Result<Vec<Edn>, Error> {
        let mut pull = Pull::new(db, &self.selector)?;
        let (mut walk, mut forms) = (self.walk(db)?, Vec::new());
        if self.limit.is_none() {
            walk.scan = walk.scan.map(to_the_end);
        }
        loop {
            match walk.next(WALKED)? {
                entities if entities.is_empty() => return Ok(forms),
                entities => forms.append(&mut pull.run(&entities)?),
            }
        }
    }

    /// Returns a cursor over the entities to pull, in order.
    ///
    /// # Errors
    /// `INVALID_VIEW` for a history view, or an error from the store.
    pub fn walk<'a>(&self, db: &'a Db) -> Result<Walk<'a>, Error> {
        if db.view().history {
            return Err(Error::new(Code::InvalidView, "cannot pull from a history view")
                .hint("use the current database or an as-of view"));
        }
        let columns = if self.index == Index::Avet { Columns::E } else { Columns::V };
        let batch = Batch::new((self.index == Index::Aevt).then_some(ValueType::Ref));
        let direction = if self.reverse { Direction::Backward } else { Direction::Forward };
        let (skip, left) = (self.offset, self.limit.unwrap_or(usize::MAX));
        let mut ranges = vec![self.range()];
        shorten_to_page(db, &mut ranges, direction, skip.saturating_add(left))?;
        let scan = db.scan_from(&ranges[0], columns, direction, skip.saturating_add(left));
        Ok(Walk { scan: Some(scan), batch, index: self.index, found: VecDeque::new(), skip, left })
    }

    fn range(&self) -> Range {
        let whole = Key { a: Some(self.attribute.id), ..Key::default() };
        let start = match (&self.start, self.index) {
            (None, _) => whole.clone(),
            (Some(value), Index::Avet) => Key { v: Some(value.clone()), ..whole.clone() },
            (Some(value), _) => {
                Key { e: value.as_ref().as_integer().map(|e| EntityId(e as u64)), ..whole.clone() }
            }
        };
        let (start, end) = if self.reverse { (whole, start) } else { (start, whole) };
        Range { index: self.index, start: Bound::Included(start), end: Bound::Included(end) }
    }
}

/// The number of entities pulled per batch.
const WALKED: usize = 8192;

/// A cursor over the entities of an index pull.
pub struct Walk<'a> {
    /// `None` once the scan is exhausted
    scan: Option<Scan<'a>>,
    batch: Batch,
    index: Index,
    /// read but not yet returned
    found: VecDeque<u64>,
    skip: usize,
    left: usize,
}

impl Walk<'_> {
    /// Returns up to `most` entities, or none at the end.
    ///
    /// # Errors
    /// Errors from the store or from filters.
    pub fn next(&mut self, most: usize) -> Result<Vec<u64>, Error> {
        let most = most.min(self.left);
        loop {
            let skipped = self.skip.min(self.found.len());
            self.found.drain(..skipped);
            self.skip -= skipped;
            if self.found.len() >= most || !self.read()? {
                break;
            }
        }
        let given: Vec<u64> = self.found.drain(..most.min(self.found.len())).collect();
        self.left -= given.len();
        Ok(given)
    }

    /// Reads a batch; false at the end.
    fn read(&mut self) -> Result<bool, Error> {
        let Some(scan) = &mut self.scan else { return Ok(false) };
        if !scan.next(&mut self.batch)? {
            self.scan = None;
            return Ok(false);
        }
        let batch = &self.batch;
        match self.index {
            Index::Avet => self.found.extend(&batch.e),
            _ => self.found.extend((0..batch.rows).filter_map(|row| match batch.v.get(row) {
                ValueRef::Ref(e) => Some(e.0),
                _ => None,
            })),
        }
        Ok(true)
    }
}

fn check(index: Index, attribute: &Attribute, rest: &[Edn]) -> Result<(), Error> {
    let name = &attribute.ident;
    let many = attribute.cardinality == Cardinality::Many;
    match index {
        Index::Avet if !attribute.in_avet() => {
            Err(Error::new(Code::AttributeNotIndexed, format!("{name} is not indexed by value"))
                .with("attribute", name)
                .hint("set :db/index or :db/unique on the attribute"))
        }
        Index::Avet if many && rest.is_empty() => Err(Error::new(
            Code::InvalidPull,
            format!("{name} has cardinality many, so :start also requires a value"),
        )),
        Index::Aevt if !attribute.is_ref() || !many => Err(Error::new(
            Code::InvalidPull,
            format!("{name} is not a reference attribute of cardinality many"),
        )
        .hint("use such an attribute with :aevt, which pulls the referenced entities")),
        _ => Ok(()),
    }
}

fn start_value(db: &Db, index: Index, attribute: &Attribute, form: &Edn) -> Result<Value, Error> {
    let datum = Datum::from_edn(form)?;
    let value = match index {
        Index::Avet => identify::value(db, attribute, &datum)?,
        _ => identify::entity(db, &datum)?.map(Value::Ref),
    };
    value.ok_or_else(|| {
        let message = format!("{form} is not a valid start value for {}", attribute.ident);
        Error::new(Code::WrongTypeForAttribute, message).at(form.span).with("attribute", &attribute.ident)
    })
}
