//! Lets a stored function find an entity by a former name in a pattern such as `[?a :db/ident :old/name]`. In every other
//! position, a former name resolves anyway.

use annals_db::Schema;
use annals_edn::{Edn, Node};

use crate::syntax::parse::variable;

/// `form`, with each pattern that seeks a former name extended to the current one.
pub(crate) fn following_renames(form: &Edn, schema: &Schema) -> Edn {
    let mut form = form.clone();
    follow_renames(&mut form, schema);
    form
}

/// As [`following_renames`], in place.
pub(crate) fn follow_renames(form: &mut Edn, schema: &Schema) {
    if let Node::Vector(terms) = &mut form.node {
        // A lookup ref by ident, among the terms of a pattern.
        for term in terms.iter_mut().filter(|term| term.as_vector().is_some_and(|parts| parts.len() == 2)) {
            if let Some(current) = term.as_vector().and_then(|parts| with_current_name(parts, 1, schema)) {
                *term = current;
            }
        }
    }
    if let Some(pattern) = form.as_vector()
        && let Some(current) = with_current_name(pattern, 2 + usize::from(has_source(pattern)), schema)
    {
        // A view of the past has the former name. `or` needs a variable.
        *form = match pattern.iter().any(|term| variable(term).is_some()) {
            true => Edn::list(vec![Edn::symbol("or"), form.clone(), current]),
            false => current,
        };
        return;
    }
    match &mut form.node {
        Node::List(items) | Node::Vector(items) => {
            items.iter_mut().for_each(|item| follow_renames(item, schema))
        }
        Node::Map(entries) => entries.iter_mut().for_each(|(_, value)| follow_renames(value, schema)),
        _ => {}
    }
}

/// True for a pattern that starts with a data source.
pub(crate) fn has_source(pattern: &[Edn]) -> bool {
    pattern.first().and_then(Edn::as_symbol).is_some_and(|name| name.as_str().starts_with('$'))
}

/// `pattern` with the current name at position `at`, if it has `:db/ident` and a former name there.
fn with_current_name(pattern: &[Edn], at: usize, schema: &Schema) -> Option<Edn> {
    let name = pattern
        .get(at)?
        .as_keyword()
        .filter(|_| pattern[at - 1].as_keyword().is_some_and(|a| a.as_str() == "db/ident"))?;
    let current = schema.ident(schema.entid(name)?).filter(|current| *current != name)?;
    let mut pattern = pattern.to_vec();
    pattern[at] = Edn::new(Node::Keyword(current.clone()));
    Some(Edn::vector(pattern))
}
