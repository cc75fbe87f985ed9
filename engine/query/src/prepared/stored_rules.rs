//! Decides by which rules the body of a stored function is interpreted (docs/design/writing.md#bodies-of-030).
//!
//! | Body | Before finalization, and in a replica | Afterwards, and in a standalone store |
//! |---|---|---|
//! | Marked | Native dialect | Native dialect |
//! | Unmarked and unaffected | Compatible dialect | Native dialect |
//! | Unmarked and affected | Compatible dialect | `OUTDATED_FUNCTION` |
//!
//! A body is *affected* if only the compatible dialect accepts it, or if validation records a departure. That depends
//! on the schema, so it is decided whenever the body is prepared.

use annals_db::{Db, Function, Keyword, RuleChange};
use annals_edn::{Code, Dialect, Error, Kind, body_mark, read_one};

use crate::prepared::Prepared;
use crate::prepared::dialects::Dialects;
use crate::syntax::check::mistakes::check_parameters;
use crate::syntax::stored::ask::BodyQuery;
use crate::syntax::stored::body::{Body, invalid_query};
use crate::syntax::stored::renames::following_renames;
use crate::values::argument::Argument;
use crate::values::datum::Datum;

/// The dialect of the queries of `function`.
///
/// # Errors
/// `OUTDATED_FUNCTION` for a body of 0.3.0 that the current rules affect, once the upgrade is finalized; store errors.
pub(crate) fn dialect_of(db: &Db, function: &Function) -> Result<Dialect, Error> {
    if body_mark::is_current(&function.body) {
        return Ok(Dialect::Native);
    }
    if db.keeps_former_rules() {
        return Ok(Dialect::Compatible);
    }
    match review(db, &function.body)? {
        None => Ok(Dialect::Native),
        Some(change) => Err(outdated(&function.name, &change)),
    }
}

/// The functions of `db` that 0.3.0 has installed and that the current rules affect, in the order of their names.
///
/// # Errors
/// Store errors.
pub fn outdated_functions(db: &Db) -> Result<Vec<(Keyword, RuleChange)>, Error> {
    let mut found = Vec::new();
    for (e, body) in Function::all(db)? {
        // A function without a name cannot be called.
        if let Some(name) = db.schema().ident(e)
            && !body_mark::is_current(&body)
            && let Some(change) = review(db, &body)?
        {
            found.push((name.clone(), change));
        }
    }
    found.sort_by(|x, y| x.0.cmp(&y.0));
    Ok(found)
}

/// How the current rules affect the body `text`, without the functions that it calls.
///
/// # Errors
/// Store errors.
pub(crate) fn review(db: &Db, text: &str) -> Result<Option<RuleChange>, Error> {
    // A body that cannot be parsed fails under any rules.
    let Ok(body) = read_one(text).and_then(|form| Body::parse(&following_renames(&form, db.schema()))) else {
        return Ok(None);
    };
    let mut difference = None;
    for (part, query) in body.queries() {
        let checked = |prepared: Prepared| {
            check_parameters(&prepared.checked().query, &body.unused_parameters(query)).map(|()| prepared)
        };
        match prepare(db, query, Dialect::Native)?.and_then(checked) {
            Ok(prepared) => {
                let departure = prepared.checked().departures.first();
                difference = difference.or(departure.map(|it| format!("{part}: {}", it.message)));
            }
            // What it needs may be defined later, and it is then reviewed again.
            Err(error) if is_undefined(&error) && prepare(db, query, Dialect::Compatible)?.is_err() => {}
            Err(error) => return Ok(Some(RuleChange::Rejected(invalid_query(part, &error)))),
        }
    }
    Ok(difference.map(RuleChange::Differs))
}

/// Prepares `query` for arguments that are not known. The outer error says nothing about the query.
fn prepare(db: &Db, query: &BodyQuery, dialect: Dialect) -> Result<Result<Prepared, Error>, Error> {
    let mut args = vec![Argument::Db(db.clone())];
    args.extend(query.rules().cloned().map(Argument::Form));
    args.extend(query.params.iter().map(|_| Argument::Data(Datum::Nil)));
    match Prepared::with_dialects(&query.query, &args, Dialects::for_review(dialect)) {
        Err(error) if matches!(error.kind(), Kind::Unavailable | Kind::Interrupted | Kind::Fault) => {
            Err(error)
        }
        prepared => Ok(prepared),
    }
}

fn is_undefined(error: &Error) -> bool {
    matches!(error.code(), Code::NotAnEntity | Code::UnknownFunction | Code::AttributeNotIndexed)
}

fn outdated(name: &Keyword, change: &RuleChange) -> Error {
    Error::new(Code::OutdatedFunction, format!("{name} was installed under the rules of 0.3.0: {change}"))
        .with("function", name)
        .hint("review the function and install it again; see docs/functions.md#functions-installed-by-030")
}
