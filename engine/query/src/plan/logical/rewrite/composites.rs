//! Finds the composite tuples that can serve a page. With `[?i :status :open] [?i :created ?t]`, one range of a composite
//! of both attributes has the open issues in the order of `?t`.
//!
//! The clauses stay as they are. Whether the tuples can replace them depends on the database value, so it is decided
//! when the arguments are bound ([`Computed::Prefix`]).

use std::sync::Arc;

use annals_db::schema::TupleKind;
use annals_db::{AttrId, Attribute, Db, ValueType};

use super::{Rewriter, value_type};
use crate::plan::logical::computed::{Computed, SourceAttribute};
use crate::plan::logical::point_query::is_point;
use crate::plan::logical::{CompositeOrder, DataPattern, Node};
use crate::syntax::ast::FindShape;
use crate::values::variable::VarId;

impl Rewriter<'_> {
    /// Records the composites that order the rows of a query with a limit by one of its result variables.
    pub(super) fn find_composites(&mut self, databases: &[Option<&Db>]) {
        let once = matches!(self.query.find.shape, FindShape::Scalar | FindShape::Tuple);
        if !self.optimistic || self.query.aggregates() || !(once || self.query.limit.is_some()) {
            return;
        }
        // Earlier rewrites can produce a point query, whose only plan must be valid for every database value.
        if is_point(self.logic) {
            return;
        }
        let result = self.query.basis();
        for at in 0..self.logic.main.len() {
            let Node::Data(pattern @ DataPattern { e: Some(e), v: Some(v), .. }) = &self.logic.main[at]
            else {
                continue;
            };
            let Some(Some(db)) = databases.get(usize::from(pattern.source.0)) else { continue };
            if result.contains(v) && !self.fixed.has(*e) && !self.fixed.has(*v) {
                let (pattern, schema) = (pattern.clone(), db.schema());
                for composite in schema.composites().iter().filter_map(|a| schema.attribute(*a)) {
                    self.add_composite(composite, &pattern, at);
                }
            }
        }
    }

    /// Records `composite` if it can order the rows by the value of `pattern`, which is node `sorted`.
    fn add_composite(&mut self, composite: &Arc<Attribute>, pattern: &DataPattern, sorted: usize) {
        let Some(TupleKind::Composite(members)) = &composite.tuple else { return };
        let Some(slot @ 1..) = members.iter().position(|member| self.reads(pattern, *member)) else { return };
        let (filters, values): (Vec<usize>, Vec<VarId>) =
            members[..slot].iter().filter_map(|member| self.filter_on(*member, pattern)).unzip();
        if filters.len() == slot && composite.kept_in_avet() {
            let of = SourceAttribute { source: pattern.source, attribute: composite.clone() };
            let prefix = self.computed(Computed::Prefix(of, values));
            self.logic.composites.push(CompositeOrder {
                attribute: composite.clone(),
                filters,
                sorted,
                prefix,
            });
            self.in_composites.extend(pattern.v);
        }
    }

    /// The node that fixes `member` of the entity of `sorted`, and its constant.
    fn filter_on(&self, member: AttrId, sorted: &DataPattern) -> Option<(usize, VarId)> {
        self.logic.main.iter().enumerate().find_map(|(at, node)| match node {
            Node::Data(pattern)
                if (pattern.source, pattern.e) == (sorted.source, sorted.e)
                    && self.reads(pattern, member) =>
            {
                let is_exact = !matches!(value_type(pattern)?, ValueType::Double | ValueType::BigDec);
                Some((at, pattern.v.filter(|v| is_exact && self.fixed.has(*v))?))
            }
            _ => None,
        })
    }

    fn reads(&self, pattern: &DataPattern, a: AttrId) -> bool {
        self.constrained_attribute(pattern).is_some_and(|of| of.attribute.id == a)
    }
}
