//! The types of a result's columns, as far as [`Inference`] knows them exactly.

use annals_db::ValueType;
use annals_edn::{Dialect, Node};

use super::inference::Inference;
use super::subqueries::column;
use super::types::Types;
use crate::syntax::ast::visit_vars;
use crate::syntax::check::{CheckedQuery, InputShape};

/// For each element of `:find`, the type that all its values have apart from nil, if that follows from the query. It
/// covers functions, rules, windows and aggregates. Entities and vectors have none, because they have several forms.
#[must_use]
pub fn column_types(checked: &CheckedQuery, inputs: &[InputShape]) -> Vec<Option<ValueType>> {
    let query = &checked.query;
    if query.dialect != Dialect::Native {
        return vec![None; query.find.elements.len()];
    }
    let inference = Inference::new(query, inputs);
    let scope = inference.walk_query(&mut |_, _, _| Ok(())).expect("the visitor rejects nothing");
    let type_of = |element| {
        let kind = column(element, &scope);
        let ty = kind.types().stored().find(|ty| kind.types() == Types::from(*ty) && !kind.is_entity)?;
        match ty {
            ValueType::Ref | ValueType::Tuple => None,
            ValueType::Long if may_use_bigints(&inference) => None,
            _ => Some(ty),
        }
    };
    query.find.elements.iter().map(type_of).collect()
}

/// The inference takes the result of arithmetic on any integers for a long, but a bigint among them makes it a bigint.
fn may_use_bigints(inference: &Inference<'_>) -> bool {
    let mut found = !inference.subqueries.is_empty()
        || inference.query.constants.iter().any(|constant| matches!(constant.form.node, Node::BigInt(_)));
    let walked = inference.walk(&mut |scope, _, clause| {
        visit_vars(clause, &mut |var| {
            let types = scope.kind(var).types();
            found |= types.has(ValueType::BigInt) && types.is_within(Types::INTEGERS);
        });
        Ok(())
    });
    walked.expect("the visitor rejects nothing");
    found
}
