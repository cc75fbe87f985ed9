//! The header of a query's result.

use annals_db::ValueType;
use annals_query::ast::{FindElem, FindShape, KeyKind, Query, ReturnMap};
use annals_query::{Argument, Prepared};
use annals_wire::v1;

use crate::types::Signature;

/// The shape and the columns of a result. A column is named as it is written in `text`.
pub fn header(
    text: &str,
    query: &Query,
    type_of: impl Fn(&FindElem) -> Option<ValueType>,
) -> v1::ResultHeader {
    typed_header(text, query, query.find.elements.iter().map(type_of))
}

/// [`header`] for a run of `prepared` on `arguments`.
#[must_use]
pub fn prepared_header(text: &str, prepared: &Prepared, arguments: &[Argument]) -> v1::ResultHeader {
    typed_header(text, &prepared.checked().query, Signature::of(prepared, arguments).columns.iter().copied())
}

fn typed_header(
    text: &str,
    query: &Query,
    types: impl Iterator<Item = Option<ValueType>>,
) -> v1::ResultHeader {
    let column = |(element, ty): (&FindElem, Option<ValueType>)| {
        let (FindElem::Var(_, at) | FindElem::Pull { at, .. } | FindElem::Aggregate { at, .. }) = element;
        let written = text.get(at.0.start as usize..at.0.end as usize).filter(|text| !text.is_empty());
        v1::ColumnInfo {
            name: written.unwrap_or_else(|| query.var(element.var()).label()).to_owned(),
            r#type: ty.map_or_else(String::new, |ty| ty.name().to_owned()),
        }
    };
    v1::ResultHeader {
        shape: shape(query).into(),
        columns: query.find.elements.iter().zip(types).map(column).collect(),
        return_keys: query.return_map.as_ref().map(return_keys),
        ..v1::ResultHeader::default()
    }
}

fn shape(query: &Query) -> v1::ResultShape {
    match query.find.shape {
        FindShape::Relation if query.is_set() => v1::ResultShape::Set,
        FindShape::Relation => v1::ResultShape::Bag,
        FindShape::Collection => v1::ResultShape::Collection,
        FindShape::Tuple => v1::ResultShape::Tuple,
        FindShape::Scalar => v1::ResultShape::Scalar,
    }
}

fn return_keys(map: &ReturnMap) -> v1::ReturnKeys {
    let kind = match map.kind {
        KeyKind::Keys => v1::ReturnKeyKind::Keyword,
        KeyKind::Syms => v1::ReturnKeyKind::Symbol,
        KeyKind::Strs => v1::ReturnKeyKind::String,
    };
    v1::ReturnKeys {
        kind: kind.into(),
        names: map.names.iter().map(|name| name.as_str().to_string()).collect(),
    }
}
