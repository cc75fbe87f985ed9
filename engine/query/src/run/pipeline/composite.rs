//! Reads the entities and values of one attribute from the index of a composite tuple whose earlier slots are fixed.

use std::ops::Bound;

use annals_db::range::Batch;
use annals_db::{AttrId, Attribute, Column, Columns, Db, Direction, Range, Scan, Value, ValueRef, ValueType};
use annals_edn::{Code, Error};

use crate::batches::identity::packed;
use crate::sources::{Cursor, E, Fields, ScanRequest, V};
use crate::values::datum::Datum;
use crate::values::identify;

/// A scan of a composite that returns one slot as the value.
pub(super) struct CompositeCursor<'a> {
    /// `None` if the bounds exclude each other
    scan: Option<Scan<'a>>,
    batch: Batch,
    slot: usize,
    ty: Option<ValueType>,
}

impl<'a> CompositeCursor<'a> {
    /// Serves `request` from the tuples of `composite` that start with `prefix`. Its attribute is the next member.
    pub(super) fn open(
        db: Option<&'a Db>,
        (composite, prefix): (AttrId, Option<Value>),
        request: &ScanRequest,
        direction: Direction,
        first_rows: usize,
    ) -> Result<Box<dyn Cursor + Send + 'a>, Error> {
        let (Some(db), Some(Value::Tuple(prefix)), Some(member)) = (db, prefix, &request.attribute) else {
            return Err(Error::new(Code::Internal, "a plan scans a composite that this run cannot use"));
        };
        let (start, end) = limits(db, member, &prefix, request);
        let scan = start.as_ref().cmp_class(&end.as_ref()).is_lt().then(|| {
            let range = Range::attr_values(composite, Bound::Included(start), Bound::Excluded(end));
            db.scan_from(&range, Columns::E.with(Columns::V), direction, first_rows)
        });
        let batch = Batch::new(Some(ValueType::Tuple));
        Ok(Box::new(CompositeCursor { scan, batch, slot: prefix.len(), ty: member.value_type }))
    }
}

impl Cursor for CompositeCursor<'_> {
    fn next(&mut self) -> Result<Option<Fields>, Error> {
        let Some(scan) = &mut self.scan else { return Ok(None) };
        if !scan.next(&mut self.batch)? {
            return Ok(None);
        }
        let mut values = Column::of(self.ty);
        for row in 0..self.batch.rows {
            match self.batch.v.get(row) {
                ValueRef::Tuple(slots) if let Some(Some(value)) = slots.get(self.slot) => {
                    values.push(value.as_ref())
                }
                _ => return Err(Error::new(Code::Internal, "a tuple in the scanned range has no sort key")),
            }
        }
        let mut cols = vec![None; 5];
        cols[E] = Some(Column::Ref(std::mem::take(&mut self.batch.e)).into());
        cols[V] = Some(packed(values.into()));
        Ok(Some(Fields { rows: self.batch.rows, cols }))
    }
}

/// The inclusive start and the exclusive end of the tuples that continue `prefix` with a value that `request` admits.
fn limits(db: &Db, member: &Attribute, prefix: &[Option<Value>], request: &ScanRequest) -> (Value, Value) {
    // A tuple precedes those that continue it. No slot holds bytes, which sort after all that slots do hold.
    let (least, greatest) = (Value::Boolean(false), Value::Bytes([].into()));
    let tuple = |rest: &[&Value]| {
        Value::Tuple(prefix.iter().cloned().chain(rest.iter().map(|v| Some((*v).clone()))).collect())
    };
    let mut start = match identify::bound(db, member, request.bounds.0.clone(), true) {
        Bound::Included(v) => tuple(&[&v]),
        Bound::Excluded(v) => tuple(&[&v, &greatest]),
        Bound::Unbounded => tuple(&[&least]),
    };
    if let Some(Datum::Value(resumed)) = &request.start
        && Some(resumed.value_type()) == member.value_type
    {
        start = std::cmp::max_by(start, tuple(&[resumed]), Value::cmp_index);
    }
    let end = match identify::bound(db, member, request.bounds.1.clone(), false) {
        Bound::Included(v) => tuple(&[&v, &greatest]),
        Bound::Excluded(v) => tuple(&[&v]),
        Bound::Unbounded => tuple(&[&greatest]),
    };
    (start, end)
}
