//! Equality and hashing of forms. Both are total and ignore spans, so any form can be a map key.
//!
//! Doubles are compared by their bits, and decimals by digits and scale. `1` differs from `1N`, and a list differs from
//! a vector. The order of entries in maps and sets is ignored. (Database values have a different equality, which is
//! defined with them.) Comparing and hashing take time linear in the size of the forms, multiplied by the nesting depth
//! of maps and sets.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use super::{Edn, Node};

impl PartialEq for Edn {
    fn eq(&self, other: &Self) -> bool {
        self.node == other.node
    }
}

impl Eq for Edn {}

impl Edn {
    /// Whether `other` is equal and has the same spans, so that an error about one form is also valid for the other's
    /// source text.
    #[must_use]
    pub fn stands_as(&self, other: &Edn) -> bool {
        let pair = |(a, b): (&Edn, &Edn)| a.stands_as(b);
        let all = |a: &[Edn], b: &[Edn]| a.len() == b.len() && a.iter().zip(b).all(pair);
        let inside = match (&self.node, &other.node) {
            (Node::List(a), Node::List(b))
            | (Node::Vector(a), Node::Vector(b))
            | (Node::Set(a), Node::Set(b)) => all(a, b),
            (Node::Map(a), Node::Map(b)) => {
                let entry = |((k, v), (l, w)): (&(Edn, Edn), &(Edn, Edn))| k.stands_as(l) && v.stands_as(w);
                a.len() == b.len() && a.iter().zip(b).all(entry)
            }
            (Node::Tagged(tag, a), Node::Tagged(other, b)) => tag == other && a.stands_as(b),
            (a, b) => a == b,
        };
        self.span == other.span && inside
    }
}

impl Hash for Edn {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.node.hash(state);
    }
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Node::Nil, Node::Nil) => true,
            (Node::Bool(a), Node::Bool(b)) => a == b,
            (Node::Char(a), Node::Char(b)) => a == b,
            (Node::Long(a), Node::Long(b)) | (Node::Instant(a), Node::Instant(b)) => a == b,
            (Node::BigInt(a), Node::BigInt(b)) => a == b,
            (Node::Double(a), Node::Double(b)) => a.to_bits() == b.to_bits(),
            (Node::BigDec(a), Node::BigDec(b)) => a.as_bigint_and_scale() == b.as_bigint_and_scale(),
            (Node::Str(a), Node::Str(b)) => a == b,
            (Node::Keyword(a), Node::Keyword(b)) => a == b,
            (Node::Symbol(a), Node::Symbol(b)) => a == b,
            (Node::Uuid(a), Node::Uuid(b)) => a == b,
            (Node::List(a), Node::List(b)) | (Node::Vector(a), Node::Vector(b)) => a == b,
            (Node::Set(a), Node::Set(b)) => same_set(a, b),
            (Node::Map(a), Node::Map(b)) => same_map(a, b),
            (Node::Tagged(a, x), Node::Tagged(b, y)) => a == b && x == y,
            _ => false,
        }
    }
}

impl Eq for Node {}

fn same_set(a: &[Edn], b: &[Edn]) -> bool {
    if a.len() != b.len() {
        return false;
    }
    let members: HashSet<&Edn> = b.iter().collect();
    a.iter().all(|item| members.contains(item))
}

fn same_map(a: &[(Edn, Edn)], b: &[(Edn, Edn)]) -> bool {
    if a.len() != b.len() {
        return false;
    }
    let entries: HashMap<&Edn, &Edn> = b.iter().map(|(key, value)| (key, value)).collect();
    a.iter().all(|(key, value)| entries.get(key).is_some_and(|other| *other == value))
}

impl Hash for Node {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::mem::discriminant(self).hash(state);
        match self {
            Node::Nil => {}
            Node::Bool(value) => value.hash(state),
            Node::Char(value) => value.hash(state),
            Node::Long(value) | Node::Instant(value) => value.hash(state),
            Node::BigInt(value) => value.hash(state),
            Node::Double(value) => value.to_bits().hash(state),
            Node::BigDec(value) => value.as_bigint_and_scale().hash(state),
            Node::Str(value) => value.hash(state),
            Node::Keyword(value) => value.hash(state),
            Node::Symbol(value) => value.hash(state),
            Node::Uuid(value) => value.hash(state),
            Node::List(items) | Node::Vector(items) => items.hash(state),
            Node::Set(items) => state.write_u64(sum_of_hashes(items)),
            Node::Map(entries) => state.write_u64(sum_of_hashes(entries)),
            Node::Tagged(tag, form) => (tag, form).hash(state),
        }
    }
}

/// A hash that does not depend on the order.
fn sum_of_hashes(items: &[impl Hash]) -> u64 {
    let one = |item| {
        let mut hasher = DefaultHasher::new();
        Hash::hash(item, &mut hasher);
        hasher.finish()
    };
    items.iter().map(one).fold(items.len() as u64, u64::wrapping_add)
}
