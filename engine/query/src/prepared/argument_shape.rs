//! What a prepared query depends on in its arguments. It can run on all arguments with the same shapes.

use annals_db::schema::Fingerprint;
use annals_db::{Db, Incarnation};
use annals_edn::Edn;

use crate::syntax::ast::{Input, Query};
use crate::values::argument::Argument;

/// The properties of an argument that a prepared query depends on.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum ArgumentShape {
    Db(DbShape),
    Rules(Edn),
    /// the limit or the offset
    Count(i64),
    /// that of a percentile
    Fraction(f64),
    /// the input of a `given`
    Optional {
        is_nil: bool,
    },
    Data,
}

/// The properties of a database that a prepared query depends on.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct DbShape {
    schema: Fingerprint,
    /// unknown attributes are errors
    schema_on_write: bool,
    history: bool,
    /// the query is valid only for a view with `since`
    needs_since: bool,
    /// it may contain facts that violate the current schema's constraints
    loose: bool,
    /// the stored functions of 0.3.0 keep its rules
    keeps_former_rules: bool,
    /// the incarnation and the revision of its schema, if preparing the query has read facts
    identity: Option<(Incarnation, u64)>,
}

impl ArgumentShape {
    /// True for a database that may violate the constraints of its schema.
    pub(super) fn is_loose(&self) -> bool {
        matches!(self, ArgumentShape::Db(shape) if shape.loose)
    }

    /// Restricts the shape of a database to views with `since`.
    pub(super) fn require_since(&mut self) {
        if let ArgumentShape::Db(shape) = self {
            shape.needs_since = true;
        }
    }

    /// True if only one database has this shape.
    pub(super) fn is_private(&self) -> bool {
        matches!(self, ArgumentShape::Db(shape) if shape.identity.is_some())
    }
}

impl DbShape {
    fn of(db: &Db, is_private: bool) -> DbShape {
        DbShape {
            schema: db.schema().fingerprint(),
            schema_on_write: db.options().schema_on_write,
            history: db.view().history,
            needs_since: false,
            // If this cannot be read, assume no constraints. The run will report the store error.
            loose: db.is_older_than_constraints().unwrap_or(true),
            keeps_former_rules: db.keeps_former_rules(),
            identity: is_private.then(|| (db.incarnation(), db.schema().revision())),
        }
    }
}

/// The shapes of `args`. With `is_private`, other databases never have the same shape.
pub(super) fn shapes(query: &Query, args: &[Argument], is_private: bool) -> Vec<ArgumentShape> {
    let shape = |(i, argument): (usize, &Argument)| match argument {
        Argument::Db(db) => ArgumentShape::Db(DbShape::of(db, is_private)),
        Argument::Form(form) if takes_form(query, i) => ArgumentShape::Rules(form.clone()),
        Argument::Data(datum) if takes_rules(query, i) => ArgumentShape::Rules(datum.to_edn()),
        _ => ArgumentShape::Data,
    };
    args.iter().enumerate().map(shape).collect()
}

/// True if input `i` takes rules or a pull pattern.
fn takes_form(query: &Query, i: usize) -> bool {
    matches!(query.inputs.get(i), Some(Input::Rules(_) | Input::Pull(..)))
}

/// True if input `i` takes rules, which are part of the prepared query in whatever form they are passed.
fn takes_rules(query: &Query, i: usize) -> bool {
    matches!(query.inputs.get(i), Some(Input::Rules(_)))
}

/// True if argument `i` has this shape.
pub(super) fn has_shape(query: &Query, i: usize, argument: &Argument, shape: &ArgumentShape) -> bool {
    match (argument, shape) {
        (Argument::Db(db), ArgumentShape::Db(shape)) => {
            let needs_since = shape.needs_since && db.view().since.is_some();
            DbShape { needs_since, ..DbShape::of(db, shape.identity.is_some()) } == *shape
        }
        (Argument::Form(form), ArgumentShape::Rules(known)) => takes_form(query, i) && form.stands_as(known),
        (Argument::Data(datum), ArgumentShape::Rules(known)) => {
            takes_rules(query, i) && datum.to_edn().stands_as(known)
        }
        (_, ArgumentShape::Count(count)) => super::paging::count_of(argument) == Some(*count),
        (_, ArgumentShape::Fraction(fraction)) => super::paging::fraction_of(argument) == Some(*fraction),
        (Argument::Db(_), _) => false,
        (_, ArgumentShape::Optional { is_nil }) => argument.is_nil() == *is_nil,
        (Argument::Form(_), ArgumentShape::Data) => !takes_form(query, i),
        (Argument::Data(_), ArgumentShape::Data) => !takes_rules(query, i),
        (_, ArgumentShape::Data) => true,
        _ => false,
    }
}
