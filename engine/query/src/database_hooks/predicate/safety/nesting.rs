//! Gives each nested call of a policy a clause of its own, because guards and namings replace whole clauses.

use annals_edn::{Code, Edn, Error, Node, Span};
use rustc_hash::FxHashSet;

use super::flow::Flow;
use super::rewrite::parts;
use crate::database_hooks::predicate::call::CallQuery;
use crate::syntax::parse::expressions::{flatten, split_name};
use crate::syntax::parse::is_symbol;

/// Flattens the clauses of `call`, whose flow is `flow`. True if any had a nested call.
///
/// # Errors
/// `INVALID_VIEW` if a subquery aggregates a call, which is not in any clause.
pub(super) fn flatten_calls(call: &mut CallQuery, flow: &Flow) -> Result<bool, Error> {
    let mut nested = FxHashSet::default();
    for result in &flow.results {
        let name = result.binding.vars().next().and_then(|var| flow.var(var).name.as_ref());
        match name.and_then(split_name) {
            Some(("", text)) => {
                return Err(Error::new(
                    Code::InvalidView,
                    "an aggregate in a policy takes a variable, not a call",
                )
                .hint(format!("bind the result in :where with [{text} ?y], and aggregate ?y")));
            }
            Some(_) => nested.extend([result.site.span]),
            None => {}
        }
    }
    if nested.is_empty() {
        return Ok(false);
    }
    flatten_in(&mut call.query, &nested)?;
    flatten_in(&mut call.rules, &nested)?;
    Ok(true)
}

/// Replaces each clause in `form` whose call has an argument with one of the spans `nested`. The new clauses are in the
/// same conjunction, so that the analysis of the policy is that of its flat form.
fn flatten_in(form: &mut Edn, nested: &FxHashSet<Span>) -> Result<(), Error> {
    // Nested queries come first, while the forms around them are unchanged.
    parts(form).into_iter().try_for_each(|part| flatten_in(part, nested))?;
    let (Node::List(items) | Node::Vector(items)) = &mut form.node else { return Ok(()) };
    let has_branches = items.iter().take(2).any(|item| is_symbol(item, "or") || is_symbol(item, "or-join"));
    for item in std::mem::take(items) {
        let call = item.as_seq().and_then(<[Edn]>::first).and_then(Edn::as_seq).unwrap_or_default();
        let is_clause = call.iter().skip(1).any(|arg| nested.contains(&arg.span));
        let flat = if is_clause { flatten(&item, &format_args!("form-{}", item.span.start))? } else { None };
        match flat {
            Some(flat) if has_branches => items.push(Edn::list([vec![Edn::symbol("and")], flat].concat())),
            Some(flat) => items.extend(flat),
            None => items.push(item),
        }
    }
    Ok(())
}
