//! Values that are computed when the arguments of a run are bound, so that the planner can treat them as constants.
//!
//! A rewrite that introduces one assumes that it can be computed. If it cannot, for example because a call fails, the
//! run uses the logical form without such assumptions ([`super::LogicalPlan::fallback`]).

use std::sync::Arc;

use annals_db::{Attribute, Value};

use super::Call;
use crate::syntax::ast::SourceId;
use crate::values::variable::VarId;

/// How a fixed variable is computed from earlier ones.
#[derive(Clone, Debug)]
pub(crate) enum Computed {
    /// a constant that a rewrite needs
    Literal(Value),
    /// the result of a call; nil makes the query's result empty
    Call(Call),
    /// one slot of a sequence that must have at least `slots` elements
    Slot { of: VarId, slot: usize, slots: usize },
    /// the value of another variable, which must not be nil
    Copy(VarId),
    /// the entity that has a unique value; without one, the query's result is empty
    EntityWith(SourceAttribute, VarId),
    /// the cardinality-one value of an entity; without one, the query's result is empty
    ValueOf(SourceAttribute, VarId),
    /// true if the entity has the value; otherwise the query's result is empty
    Holds(SourceAttribute, VarId, VarId),
    /// the value that a constant matches in the value position of a pattern; nil if there is none
    Operand(SourceAttribute, VarId),
    /// the tuple of the values that constants match in the leading members of a composite; nil if its index cannot
    /// replace those patterns in this run. Plans are cached by the types of fixed values, so each case has its own.
    Prefix(SourceAttribute, Vec<VarId>),
    /// the entities of a list of idents, which must exist and be distinct; with `paired`, as `[ident entity]`
    Entities { source: SourceId, idents: VarId, paired: bool },
    /// the first slot of a tuple, which must be neither nil nor NaN
    Head(VarId),
    /// the limit that admits the most values; the limits must be totally ordered
    Weakest(Side, Vec<VarId>),
    /// the limit that admits the fewest values
    Tightest(Side, Vec<VarId>),
}

/// An attribute of one database.
#[derive(Clone, Debug)]
pub(crate) struct SourceAttribute {
    pub source: SourceId,
    pub attribute: Arc<Attribute>,
}

/// One end of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Lower,
    Upper,
}

impl Computed {
    /// The variables that it is computed from.
    pub(crate) fn inputs(&self) -> Vec<VarId> {
        match self {
            Computed::Literal(_) => Vec::new(),
            Computed::Call(call) => call.vars().collect(),
            Computed::Slot { of, .. }
            | Computed::Copy(of)
            | Computed::EntityWith(_, of)
            | Computed::ValueOf(_, of)
            | Computed::Operand(_, of)
            | Computed::Entities { idents: of, .. }
            | Computed::Head(of) => vec![*of],
            Computed::Holds(_, entity, value) => vec![*entity, *value],
            Computed::Weakest(_, all) | Computed::Tightest(_, all) | Computed::Prefix(_, all) => all.clone(),
        }
    }
}
