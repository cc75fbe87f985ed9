//! Divides a transaction that the copy could not commit as one. The parts have the same instant, so no point in time shows
//! a state between them.
//!
//! That is needed if it exceeds the default limits, which a short `:db/retractEntity` or a server with higher limits can
//! cause, or if a new entity would upsert because it takes over a unique identity.

use std::collections::HashSet;

use annals_client::Edn;
use annals_edn::Node;

use super::encode::Encoder;
use super::ids::is_element;
use super::schema::{Fact, Schema};

/// The default limits of a transaction, less some room for its time and author.
const MAX_SIZE: Size = Size { datoms: 199_990, bytes: (4 << 20) - 4096, text_bytes: (8 << 20) - 4096 };
/// The size at which a part ends. The rest is room for the entities that it only refers to.
const PART_SIZE: Size = Size { datoms: 90_000, bytes: 2 << 20, text_bytes: 4 << 20 };
/// What the database counts for a datom, apart from its value.
const DATOM_BYTES: usize = 16;
/// The text of a form, apart from its attribute and value.
const FORM_BYTES: usize = 36;

/// The unique values that one entity loses and another gets in the same transaction.
pub struct Moves(HashSet<(i64, Edn)>);

#[derive(Clone, Copy, Default)]
struct Size {
    datoms: usize,
    bytes: usize,
    text_bytes: usize,
}

/// The facts of the transaction `own`, in one part if possible.
pub fn parts(encoder: &Encoder, own: i64, facts: Vec<Fact>, moves: &Moves) -> Vec<Vec<Fact>> {
    let schema = &encoder.schema;
    let would_upsert = |fact: &Fact| {
        fact.added && moves.has(fact) && schema.element(fact.a).is_identity && encoder.ids.is_new(fact.e)
    };
    let (mut stated, replaced) = without_replaced(schema, facts);
    let reserved = encoder.reserved(&stated).len();
    let size =
        Size { datoms: reserved, bytes: reserved * DATOM_BYTES, text_bytes: reserved * 2 * FORM_BYTES };
    if size.with(schema, &stated).fits(MAX_SIZE) && !stated.iter().any(would_upsert) {
        return vec![stated];
    }
    let used: HashSet<i64> = stated.iter().map(|fact| fact.a).filter(|a| encoder.ids.is_new(*a)).collect();
    let is_released = |fact: &Fact| !fact.added && moves.has(fact) && !is_element(fact.e);
    let mut first = Vec::from_iter(stated.extract_if(.., |fact| used.contains(&fact.e) || is_released(fact)));
    first.extend(replaced.into_iter().filter(is_released));
    // A change of the schema takes effect after the transaction.
    let last = Vec::from_iter(stated.extract_if(.., |fact| is_element(fact.e) || fact.e == own));
    let mut parts = pack(schema, first);
    parts.extend(pack(schema, stated));
    parts.extend(pack(schema, last));
    parts
}

/// Divides `facts` between entities, unless one entity alone is too large.
pub fn pack(schema: &Schema, mut facts: Vec<Fact>) -> Vec<Vec<Fact>> {
    facts.sort_by_key(|fact| fact.e);
    let (mut parts, mut size) = (Vec::<Vec<Fact>>::new(), Size::default());
    for entity in facts.chunk_by(|one, other| one.e == other.e) {
        let fits = Size::default().with(schema, entity).fits(PART_SIZE);
        for piece in entity.chunks(if fits { entity.len() } else { 1 }) {
            size = size.with(schema, piece);
            match parts.last_mut().filter(|_| size.fits(PART_SIZE)) {
                Some(part) => part.extend_from_slice(piece),
                None => {
                    size = Size::default().with(schema, piece);
                    parts.push(piece.to_vec());
                }
            }
        }
    }
    parts
}

/// The definitions of the attributes that `facts` create by using them.
pub fn first_uses(schema: &Schema, facts: &[Fact]) -> Vec<Fact> {
    let used: HashSet<i64> =
        facts.iter().map(|it| it.a).filter(|a| !schema.element(*a).is_attribute).collect();
    facts.iter().filter(|fact| used.contains(&fact.e)).cloned().collect()
}

/// Separates the retractions that an assertion implies. Stating one is a conflict if the two values are decimals that differ
/// only in scale.
fn without_replaced(schema: &Schema, facts: Vec<Fact>) -> (Vec<Fact>, Vec<Fact>) {
    if facts.iter().all(|fact| fact.added) {
        return (facts, Vec::new());
    }
    let replacing = facts.iter().filter(|fact| fact.added && !schema.element(fact.a).is_many);
    let replacing: HashSet<(i64, i64)> = replacing.map(|fact| (fact.e, fact.a)).collect();
    facts.into_iter().partition(|fact| fact.added || !replacing.contains(&(fact.e, fact.a)))
}

impl Moves {
    pub fn of(schema: &Schema, facts: &[Fact]) -> Moves {
        let unique = |added| {
            let facts = facts.iter().filter(move |it| it.added == added && schema.element(it.a).is_unique);
            facts.map(|fact| (fact.a, fact.v.clone()))
        };
        let released: HashSet<(i64, Edn)> = unique(false).collect();
        Moves(unique(true).filter(|value| released.contains(value)).collect())
    }

    /// The composites that may have equal values between the parts.
    pub fn composites(&self, schema: &Schema) -> Vec<i64> {
        let moved: HashSet<i64> = self.0.iter().map(|(a, _)| *a).collect();
        let is_moved = |a: &i64| schema.element(*a).members.iter().chain([a]).any(|a| moved.contains(a));
        schema.composites.iter().copied().filter(is_moved).collect()
    }

    fn has(&self, fact: &Fact) -> bool {
        !self.0.is_empty() && self.0.contains(&(fact.a, fact.v.clone()))
    }
}

impl Size {
    fn with(mut self, schema: &Schema, facts: &[Fact]) -> Size {
        let (mut text, mut entity) = (String::new(), None);
        for fact in facts {
            text.clear();
            annals_edn::write(&mut text, &fact.v);
            let name = schema.name(fact.a).map_or("/_", |name| name.as_str());
            // The assertions of an entity share one map.
            let is_shared = fact.added && entity.replace(fact.e) == Some(fact.e) && !name.contains("/_");
            self.datoms += 1;
            self.bytes += DATOM_BYTES + value_bytes(&fact.v);
            self.text_bytes += text.len() + name.len() + if is_shared { 5 } else { FORM_BYTES };
        }
        self
    }

    fn fits(self, limit: Size) -> bool {
        self.datoms <= limit.datoms && self.bytes <= limit.bytes && self.text_bytes <= limit.text_bytes
    }
}

/// At least what the database counts for a value.
fn value_bytes(value: &Edn) -> usize {
    match &value.node {
        Node::Str(text) => text.len(),
        Node::Keyword(keyword) => keyword.as_str().len(),
        Node::Symbol(symbol) => symbol.as_str().len(),
        Node::Tagged(tag, inner) if tag.as_str() == "bytes" => value_bytes(inner) * 3 / 4,
        Node::Tagged(_, inner) => value_bytes(inner),
        Node::Vector(slots) | Node::List(slots) => slots.iter().map(value_bytes).sum(),
        Node::BigInt(_) | Node::BigDec(_) => value.to_string().len() / 2 + 9,
        _ => 8,
    }
}
