//! The positions in patterns, searches and rules that accept only certain values.

use annals_db::ValueType;
use smallvec::SmallVec;

use super::given::{BIGINTS, INTEGERS, NAMES};
use crate::plan::logical::{AttributeTerm, DataPattern, Node, RestrictedPlace, RuleParam};
use crate::syntax::ast::Binding;
use crate::values::identify::Role;
use crate::values::variable::VarId;

/// A restricted position within a node.
#[derive(Clone, Copy)]
pub(super) enum NodePosition {
    Entity,
    Attribute,
    Value,
    Transaction,
    Argument(usize),
    /// of the matches of a search
    Column(usize),
    /// one side of an equality whose other side is in a restricted position
    Side(bool),
}

type PlacesInNode = SmallVec<(NodePosition, VarId, RestrictedPlace), 4>;

/// The variables that occur in restricted positions, including in nested clauses.
#[derive(Default)]
pub(super) struct RestrictedVariables {
    pub(super) of_var: Vec<(VarId, RestrictedPlace)>,
}

impl RestrictedVariables {
    pub(super) fn of(nodes: &[Node], params: &[Vec<RuleParam>]) -> RestrictedVariables {
        let mut places = RestrictedVariables::default();
        places.add(nodes, params);
        places
    }

    fn add(&mut self, nodes: &[Node], params: &[Vec<RuleParam>]) {
        let is_same = |node: &&Node| matches!(node, Node::Same(..));
        let others = nodes.iter().filter(|node| !is_same(node));
        for node in others.chain(nodes.iter().filter(is_same)) {
            match node {
                Node::Not(not) => self.add(&not.body, params),
                Node::Or(or) => or.branches.iter().for_each(|body| self.add(body, params)),
                _ => {
                    let found = self.within(node, params);
                    self.of_var.extend(found.into_iter().map(|(_, var, place)| (var, place)));
                }
            }
        }
    }

    /// The restricted positions of one node, excluding nested clauses.
    pub(super) fn within(&self, node: &Node, params: &[Vec<RuleParam>]) -> PlacesInNode {
        let args = |vars: &[VarId], params: &[RuleParam]| {
            let taking = vars.iter().zip(params).enumerate();
            taking
                .filter_map(|(at, (var, param))| Some((NodePosition::Argument(at), *var, param.takes?)))
                .collect()
        };
        match node {
            Node::Data(pattern) => within_pattern(pattern),
            Node::Bind(call, Binding::Relation(slots)) if let Some((source, ..)) = call.search() => {
                let place = RestrictedPlace { source, role: Role::Entity, converts: NAMES | BIGINTS };
                let column = |at: &usize| Some((NodePosition::Column(*at), (*slots.get(*at)?)?, place));
                call.id_columns().iter().filter_map(column).collect()
            }
            Node::Rule(rule) => args(&rule.args, &rule.program.preds[rule.goal].params),
            Node::Table(table) => args(&table.args, &params[table.pred]),
            Node::Same(x, y) => {
                let place = |var: &VarId| self.of_var.iter().find(|(known, _)| known == var);
                let sides = [(true, x, place(y)), (false, y, place(x))];
                let taking = sides.into_iter().filter_map(|(first, var, place)| Some((first, var, place?.1)));
                taking.map(|(first, var, place)| (NodePosition::Side(first), *var, place)).collect()
            }
            _ => PlacesInNode::new(),
        }
    }
}

fn within_pattern(pattern: &DataPattern) -> PlacesInNode {
    let place = |role, converts| RestrictedPlace { source: pattern.source, role, converts };
    let entity = place(Role::Entity, NAMES | BIGINTS);
    let value = match &pattern.a {
        AttributeTerm::Known(attribute) => match attribute.value_type {
            Some(ValueType::Ref) => Some(entity),
            Some(ValueType::Long) => Some(place(Role::ValueOf(attribute.id), BIGINTS)),
            Some(ValueType::BigInt) => Some(place(Role::ValueOf(attribute.id), INTEGERS)),
            _ => None,
        },
        _ => None,
    };
    let attribute = match pattern.a {
        AttributeTerm::Var(var) => Some(var),
        _ => None,
    };
    let places = [
        (NodePosition::Entity, pattern.e, Some(entity)),
        (NodePosition::Attribute, attribute, Some(place(Role::Attribute, NAMES | BIGINTS))),
        (NodePosition::Value, pattern.v, value),
        (NodePosition::Transaction, pattern.tx, Some(entity)),
    ];
    places.into_iter().filter_map(|(slot, var, place)| Some((slot, var?, place?))).collect()
}

/// Sets the variable at a position of `node`.
pub(super) fn put(node: &mut Node, slot: NodePosition, var: VarId) {
    match (node, slot) {
        (Node::Data(pattern), NodePosition::Entity) => pattern.e = Some(var),
        (Node::Data(pattern), NodePosition::Attribute) => pattern.a = AttributeTerm::Var(var),
        (Node::Data(pattern), NodePosition::Value) => pattern.v = Some(var),
        (Node::Data(pattern), NodePosition::Transaction) => pattern.tx = Some(var),
        (Node::Bind(_, Binding::Relation(slots)), NodePosition::Column(at)) => slots[at] = Some(var),
        (Node::Rule(rule), NodePosition::Argument(at)) => rule.args[at] = var,
        (Node::Table(table), NodePosition::Argument(at)) => table.args[at] = var,
        (Node::Same(x, _), NodePosition::Side(true)) => *x = var,
        (Node::Same(_, y), NodePosition::Side(false)) => *y = var,
        _ => {}
    }
}
