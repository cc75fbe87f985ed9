//! Database values filtered by a stored predicate.
//!
//! A filter is data. It is either a call such as `(doc/visible? ?e "ana")`, whose arguments are constants and the datom
//! variables `?e ?a ?v ?tx ?added`, or a bare predicate name, which receives as many of these variables as it has
//! parameters. The filter runs as one query per batch of datoms. `$` is the unfiltered database value in the same view,
//! without `since`. The definition of the predicate is taken from the basis of the value.

use std::sync::Arc;

use annals_db::{Batch, Db, EntityId, Filter, Function, Keyword, T, Value};
use annals_edn::{Code, Edn, Error, Node, Symbol};

use crate::prepared::Prepared;
use crate::prepared::prepared_cell::{PreparedCell, PreparedWithNote};
use crate::run::budget::QueryCtx;
use crate::syntax::stored::link::link;
use crate::syntax::stored::predicate::{Predicate, SHOWN};
use crate::values::argument::Argument;
use crate::values::datum::Datum;

/// The variables for the components of a datom in a predicate, in order.
const DATOM: [&str; 5] = ["?e", "?a", "?v", "?tx", "?added"];
/// The variable for the row number within the batch.
const ROW: &str = "?annals/row";

/// Returns a database value that contains only the datoms that satisfy `predicate`. A datom must satisfy all filters,
/// regardless of the order in which filters and views are applied.
///
/// # Errors
/// `INVALID_VIEW` if `predicate` is not a datom predicate, `UNKNOWN_FUNCTION`, `NOT_A_DATA_FUNCTION`, `ARGS_MISMATCH`,
/// or an error in the function body. If the predicate fails during a read, the read fails.
pub fn filter(db: &Db, predicate: &Edn) -> Result<Db, Error> {
    let question = FilterQuery::of(&db.present(), predicate)?;
    question.prepared(&db.unfiltered(), &no_rows())?;
    Ok(db.filtered(Arc::new(question)))
}

/// A predicate as a query about numbered datoms.
struct FilterQuery {
    /// the predicate as written
    name: String,
    query: Edn,
    rules: Edn,
    ready: PreparedCell,
}

fn symbol(text: &str) -> Edn {
    Edn::new(Node::Symbol(Symbol::new(text)))
}

fn no_rows() -> Argument {
    Argument::Data(Datum::vector(Vec::new()))
}

impl FilterQuery {
    /// Builds the query for `predicate`, using the definitions in `present`.
    fn of(present: &Db, predicate: &Edn) -> Result<FilterQuery, Error> {
        let (name, args) = named(predicate)?;
        let stored = match name.namespace() {
            Some(_) => Function::find(present, &Keyword::new(name.shared().clone()))?,
            None => None,
        };
        let stored =
            stored.as_ref().map(Predicate::of).transpose().map_err(|error| error.at(predicate.span))?;
        let args = match (args, &stored) {
            (Some(args), _) => args.to_vec(),
            (None, Some(stored)) => DATOM.iter().take(stored.arity()).map(|name| symbol(name)).collect(),
            (None, None) => {
                let message = format!("predicate {name} does not exist in this database");
                return Err(Error::new(Code::UnknownFunction, message)
                    .at(predicate.span)
                    .with("function", &name)
                    .hint("only a stored predicate can be used without arguments"));
            }
        };
        check_arguments(predicate, &args)?;
        if let Some(stored) = &stored {
            stored.check_arity(args.len()).map_err(|error| error.at(predicate.span))?;
        }
        let mut call = vec![Edn::new(Node::Symbol(name.clone()))];
        call.extend(args.iter().cloned());
        let rule = stored.as_ref().and_then(|stored| stored.as_rules(SHOWN));
        let (clause, rules) = match rule {
            Some(rules) => {
                call[0] = symbol(SHOWN);
                (Edn::new(Node::List(call)), rules)
            }
            None => (Edn::vector(vec![Edn::new(Node::List(call))]), Edn::vector(Vec::new())),
        };
        let query = query(clause);
        // Functions that it calls are also resolved at the basis, regardless of the view.
        let mut linked = Some(rules);
        let args = [Argument::Db(present.clone()), Argument::Form(Edn::nil()), no_rows()];
        let found = link(&query, &mut linked, &args)?;
        Ok(FilterQuery {
            name: predicate.to_string(),
            query: found.map_or(query, |found| found.query),
            rules: linked.unwrap_or(Edn::nil()),
            ready: PreparedCell::default(),
        })
    }

    /// The prepared query and the arguments for a run on `rows`.
    fn prepared(
        &self,
        db: &Db,
        rows: &Argument,
    ) -> Result<(Arc<PreparedWithNote<()>>, [Argument; 3]), Error> {
        let args = [Argument::Db(db.clone()), Argument::Form(self.rules.clone()), rows.clone()];
        let prepare = || Ok((Prepared::new(&self.query, &args).map_err(|error| self.blamed(error))?, ()));
        Ok((self.ready.get(&args, |()| true, prepare)?, args))
    }

    /// Attributes an error to the filter, and drops its span, which does not refer to the reader's query.
    fn blamed(&self, error: Error) -> Error {
        error.without_span().with("filter", &self.name)
    }
}

impl Filter for FilterQuery {
    fn keep(&self, db: &Db, rows: &Batch) -> Result<Vec<bool>, Error> {
        let datoms = Argument::Data(Datum::vector((0..rows.rows).map(|row| datom(rows, row)).collect()));
        let (kept, args) = self.prepared(db, &datoms)?;
        let mut keep = vec![false; rows.rows];
        let mut found = kept.prepared.run(&args, QueryCtx::default()).map_err(|error| self.blamed(error))?;
        while let Some(batch) = found.next().map_err(|error| self.blamed(error))? {
            for at in 0..batch.rows {
                let row = batch.columns[0].get_ref(at).and_then(|row| row.as_integer());
                if let Some(kept) = row.and_then(|row| keep.get_mut(row as usize)) {
                    *kept = true;
                }
            }
        }
        Ok(keep)
    }

    fn name(&self) -> &str {
        &self.name
    }
}

/// Splits a predicate into its name and its explicit arguments, if any.
fn named(predicate: &Edn) -> Result<(Symbol, Option<&[Edn]>), Error> {
    let of = |form: &Edn| match &form.node {
        Node::Symbol(name) => Some(name.clone()),
        Node::Keyword(name) => Some(Symbol::new(name.shared().clone())),
        _ => None,
    };
    let found = match &predicate.node {
        Node::List(items) | Node::Vector(items) => {
            items.split_first().and_then(|(head, args)| Some((of(head)?, Some(args))))
        }
        _ => of(predicate).map(|name| (name, None)),
    };
    found.ok_or_else(|| unfit(predicate, "a filter must be a predicate name or a predicate call"))
}

fn unfit(predicate: &Edn, message: &str) -> Error {
    Error::new(Code::InvalidView, format!("{message}: {predicate}"))
        .at(predicate.span)
        .hint("write :filter my/visible?, or a call on ?e ?a ?v ?tx ?added: :filter (my/visible? ?e \"ana\")")
}

fn check_arguments(predicate: &Edn, args: &[Edn]) -> Result<(), Error> {
    for arg in args {
        let Node::Symbol(name) = &arg.node else { continue };
        if !DATOM.contains(&name.as_str()) {
            return Err(
                unfit(predicate, &format!("{name} is not a component of a datom")).with("argument", name)
            );
        }
    }
    Ok(())
}

/// `[:find ?row :in $ % [[?row ?e ?a ?v ?tx ?added]] :where clause]`
fn query(clause: Edn) -> Edn {
    let row = std::iter::once(ROW).chain(DATOM).map(symbol).collect();
    let inputs = vec![symbol("$"), symbol("%"), Edn::vector(vec![Edn::vector(row)])];
    Edn::map(vec![
        (Edn::keyword("find"), Edn::vector(vec![symbol(ROW)])),
        (Edn::keyword("in"), Edn::vector(inputs)),
        (Edn::keyword("where"), Edn::vector(vec![clause])),
    ])
}

/// A row of a batch with its number.
fn datom(rows: &Batch, row: usize) -> Datum {
    let entity = |e: u64| Datum::Value(Value::Ref(EntityId(e)));
    Datum::vector(vec![
        Datum::long(row as i64),
        entity(rows.e[row]),
        entity(annals_db::AttrId(rows.a[row]).entity().0),
        Datum::Value(rows.v.get(row).to_value()),
        entity(EntityId::of_tx(T(rows.t[row])).0),
        Datum::bool(rows.added[row]),
    ])
}
