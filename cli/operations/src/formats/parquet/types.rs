//! Chooses the Parquet type that holds every value of a column exactly.

use std::sync::Arc;

use annals_edn::{Edn, Node};
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::schema::types::{Type, TypePtr};

use super::Column;
use super::cell::Cell;

/// The digits of every DECIMAL column: the most that DuckDB, Polars and Spark read exactly.
const PRECISION: usize = 38;
/// The scale of every bigdec column whose values allow it. Readers round or reject files whose scales differ.
const USUAL_SCALE: usize = 9;
/// A double holds every integer up to this magnitude.
const EXACT_IN_DOUBLE: u64 = 1 << 53;

/// The type of a column's values, or of the elements of its lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leaf {
    Boolean,
    Long,
    Instant,
    Float,
    Double,
    Uuid,
    Decimal {
        scale: usize,
    },
    Text,
    Bytes,
    /// JSON text, which holds any value.
    Json,
}

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ColumnType {
    pub leaf: Leaf,
    pub is_list: bool,
}

/// A summary of the values of a column.
#[derive(Clone, Default)]
pub struct Observed {
    /// The distinct types of the values and of the elements of lists. Decimals have scale 0 here.
    leaves: Vec<Leaf>,
    has_lists: bool,
    has_single_values: bool,
    /// The largest magnitude of a long.
    magnitude: u64,
    /// The most digits that a decimal has before its point.
    whole_digits: usize,
    /// The most digits that a decimal has after its point, without trailing zeros.
    scale: usize,
    /// Some decimal is a bigdec, not a bigint.
    has_bigdecs: bool,
}

impl Observed {
    /// Adds the `cell` of `value`.
    pub fn add(&mut self, cell: &Cell, value: &Edn) {
        let items = value.as_seq().or(value.as_set()).unwrap_or(std::slice::from_ref(value));
        self.has_bigdecs |= items.iter().any(|item| matches!(item.node, Node::BigDec(_)));
        if let Cell::List(items) = cell {
            self.has_lists = true;
            items.iter().for_each(|item| self.add_leaf(item));
        } else {
            self.has_single_values = true;
            self.add_leaf(cell);
        }
    }

    fn add_leaf(&mut self, cell: &Cell) {
        let leaf = match cell {
            Cell::Null => return,
            Cell::Boolean(_) => Leaf::Boolean,
            Cell::Long(value) => {
                self.magnitude = self.magnitude.max(value.unsigned_abs());
                Leaf::Long
            }
            Cell::Instant(_) => Leaf::Instant,
            Cell::Float(_) => Leaf::Float,
            Cell::Double(_) => Leaf::Double,
            Cell::Uuid(_) => Leaf::Uuid,
            Cell::Decimal(text) => {
                let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
                self.whole_digits = self.whole_digits.max(whole.trim_start_matches(['-', '0']).len());
                self.scale = self.scale.max(fraction.trim_end_matches('0').len());
                Leaf::Decimal { scale: 0 }
            }
            Cell::Text(_) => Leaf::Text,
            Cell::Bytes(_) => Leaf::Bytes,
            Cell::Json(_) | Cell::List(_) => Leaf::Json,
        };
        if !self.leaves.contains(&leaf) {
            self.leaves.push(leaf);
        }
    }

    pub fn column_type(&self, column: &Column, uuids_as_strings: bool) -> ColumnType {
        let leaf = match self.leaf().unwrap_or_else(|| declared(&column.value_type)) {
            Leaf::Uuid if uuids_as_strings => Leaf::Text,
            leaf => leaf,
        };
        match (self.has_lists, self.has_single_values) {
            (true, true) => ColumnType { leaf: Leaf::Json, is_list: false },
            (false, false) => {
                ColumnType { leaf, is_list: column.is_many || column.value_type.starts_with("tuple") }
            }
            (is_list, _) => ColumnType { leaf, is_list },
        }
    }

    /// A warning if the column has decimals that do not fit their usual type.
    pub fn warning(&self, column: &Column) -> Option<String> {
        let has_decimals = self.leaves.contains(&Leaf::Decimal { scale: 0 });
        let (usual, name) = (self.usual_scale(), &column.name);
        let written = match self.column_type(column, false).leaf {
            Leaf::Decimal { scale } if has_decimals && scale != usual => {
                format!("DECIMAL({PRECISION}, {scale})")
            }
            Leaf::Text if has_decimals => "STRING".to_owned(),
            _ => return None,
        };
        Some(format!(
            "warning: the values of {name} do not fit DECIMAL({PRECISION}, {usual}), so it is {written}; a tool that \
             reads this file together with others may round or reject them"
        ))
    }

    fn usual_scale(&self) -> usize {
        if self.has_bigdecs { USUAL_SCALE } else { 0 }
    }

    fn leaf(&self) -> Option<Leaf> {
        let only = |allowed: &[Leaf]| self.leaves.iter().all(|leaf| allowed.contains(leaf));
        Some(match self.leaves[..] {
            [] => return None,
            [leaf] if !matches!(leaf, Leaf::Decimal { .. }) => leaf,
            _ if only(&[Leaf::Long, Leaf::Decimal { scale: 0 }]) => self.decimal(),
            _ if only(&[Leaf::Long, Leaf::Float, Leaf::Double]) && self.magnitude <= EXACT_IN_DOUBLE => {
                Leaf::Double
            }
            _ => Leaf::Json,
        })
    }

    fn decimal(&self) -> Leaf {
        let long_digits = self.magnitude.checked_ilog10().map_or(0, |log| log as usize + 1);
        let fits =
            |scale: &usize| *scale >= self.scale && self.whole_digits.max(long_digits) + scale <= PRECISION;
        [self.usual_scale(), self.scale]
            .into_iter()
            .find(fits)
            .map_or(Leaf::Text, |scale| Leaf::Decimal { scale })
    }
}

fn declared(value_type: &str) -> Leaf {
    match value_type {
        "boolean" => Leaf::Boolean,
        "long" | "ref" => Leaf::Long,
        "instant" => Leaf::Instant,
        "float" => Leaf::Float,
        "double" => Leaf::Double,
        "uuid" => Leaf::Uuid,
        "bigint" => Leaf::Decimal { scale: 0 },
        "bigdec" => Leaf::Decimal { scale: USUAL_SCALE },
        "bytes" => Leaf::Bytes,
        _ => Leaf::Text,
    }
}

/// The schema of a file. Every column, and every element of a list, is optional.
pub fn schema(names: &[String], column_types: &[ColumnType]) -> Result<TypePtr> {
    let fields = names.iter().zip(column_types).map(|(name, column_type)| field(name, *column_type));
    Type::group_type_builder("schema").with_fields(fields.collect::<Result<_>>()?).build().map(Arc::new)
}

fn field(name: &str, ColumnType { leaf, is_list }: ColumnType) -> Result<TypePtr> {
    if !is_list {
        return primitive(name, leaf);
    }
    let repeated = Type::group_type_builder("list")
        .with_repetition(Repetition::REPEATED)
        .with_fields(vec![primitive("element", leaf)?])
        .build()?;
    Type::group_type_builder(name)
        .with_repetition(Repetition::OPTIONAL)
        .with_logical_type(Some(LogicalType::List))
        .with_fields(vec![Arc::new(repeated)])
        .build()
        .map(Arc::new)
}

fn primitive(name: &str, leaf: Leaf) -> Result<TypePtr> {
    let of = |physical, logical| Type::primitive_type_builder(name, physical).with_logical_type(logical);
    let sixteen_bytes = |logical| of(Physical::FIXED_LEN_BYTE_ARRAY, Some(logical)).with_length(16);
    let builder = match leaf {
        Leaf::Boolean => of(Physical::BOOLEAN, None),
        Leaf::Long => of(Physical::INT64, None),
        Leaf::Instant => of(Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MILLIS))),
        Leaf::Float => of(Physical::FLOAT, None),
        Leaf::Double => of(Physical::DOUBLE, None),
        Leaf::Uuid => sixteen_bytes(LogicalType::Uuid),
        Leaf::Decimal { scale } => {
            let (scale, precision) = (scale as i32, PRECISION as i32);
            sixteen_bytes(LogicalType::decimal(scale, precision)).with_scale(scale).with_precision(precision)
        }
        // Polars reads a column with the JSON annotation as binary.
        Leaf::Text | Leaf::Json => of(Physical::BYTE_ARRAY, Some(LogicalType::String)),
        Leaf::Bytes => of(Physical::BYTE_ARRAY, None),
    };
    builder.with_repetition(Repetition::OPTIONAL).build().map(Arc::new)
}
