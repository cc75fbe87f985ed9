//! Turns the datoms of a transaction into the facts that recreate them: it drops what the database derives, keeps the
//! author, and withholds the rules that are deferred.

use std::collections::{BTreeSet, HashSet};
use std::io::{Result, Write};

use annals_client::Edn;

use super::deferred::Deferred;
use super::encode::Encoder;
use super::ids::{UNUSED_ELEMENT, is_element};
use super::schema::{Fact, Schema};
use super::split::{self, Moves};
use crate::export::constraints::{ALWAYS, CONSTRAINTS};
use crate::history::log::{TX_BASE, TX_INSTANT};
use crate::history::names::{ORIGINAL_AUTHOR, PRINCIPAL};

/// The attribute for the principals of transactions that have an original author already.
pub const IMPORTERS: &str = "annals-import/earlier-importers";
/// The database lists these itself.
const DERIVED: [&str; 2] = ["db.install/attribute", "db.alter/attribute"];
/// The attributes of an excision, which would erase data again.
const EXCISION: [&str; 5] =
    ["db/excise", "db.excise/attrs", "db.excise/beforeT", "db.excise/before", "annals.excise/parts"];

/// The ids of the attributes that record who wrote a transaction.
#[derive(Clone, Copy)]
pub struct Authors {
    principal: Option<i64>,
    author: i64,
    /// Needed only if the original has imported authors.
    importers: Option<i64>,
}

/// Writes the transactions of one history, in order.
pub struct Translator {
    pub encoder: Encoder,
    authors: Authors,
    /// What this pass moves to the end.
    pub deferred: Deferred,
    /// What the transactions so far require to be deferred.
    needed: Deferred,
    /// The composites that did not change with the retraction of a member. In a complete history, that is the deletion of an
    /// entity that was never backfilled.
    suspects: BTreeSet<i64>,
    /// The current facts of what is deferred.
    pub withheld: Vec<Fact>,
    /// The time of the last transaction.
    pub instant: Vec<Fact>,
    pub excisions: usize,
    /// The t of each transaction that is written in several parts.
    pub splits: Vec<i64>,
}

impl Authors {
    /// The attributes that the original does not have get ids that it cannot use.
    pub fn new(principal: Option<i64>, author: Option<i64>, importers: Option<i64>) -> Authors {
        let importers = author.map(|_| importers.unwrap_or(UNUSED_ELEMENT + 1));
        Authors { principal, author: author.unwrap_or(UNUSED_ELEMENT), importers }
    }
}

impl Translator {
    pub fn new(schema: Schema, authors: Authors, is_schema_on_read: bool, deferred: Deferred) -> Translator {
        let (needed, suspects, withheld, instant, splits) = Default::default();
        let encoder = Encoder::new(schema, is_schema_on_read);
        Translator { encoder, authors, deferred, needed, suspects, withheld, instant, excisions: 0, splits }
    }

    /// Writes transaction `t`, usually as one line.
    pub fn write(&mut self, t: i64, mut facts: Vec<Fact>, out: &mut impl Write) -> Result<()> {
        let stamp = self.take_stamp(TX_BASE + t, &mut facts);
        facts.extend(self.author_attributes(&facts));
        self.excisions += facts.iter().filter(|fact| fact.added && fact.is(EXCISION[0])).count();
        self.needed.constraints |= facts.iter().any(depends_on_writer);
        facts.retain(|fact| !DERIVED.iter().chain(&EXCISION).any(|name| fact.is(name)));
        let changes =
            Vec::from_iter(facts.iter().filter(|it| is_element(it.e) || it.is("db/ident")).cloned());

        let schema = &mut self.encoder.schema;
        schema.apply(&split::first_uses(schema, &facts));
        let moves = Moves::of(schema, &facts);
        self.replace_composites(&mut facts);
        facts.retain(|fact| !self.withhold(fact));
        let parts = split::parts(&self.encoder, TX_BASE + t, facts, &moves);
        if parts.len() > 1 {
            self.splits.push(t);
            self.needed.constraints = true;
            self.needed.composites.extend(moves.composites(&self.encoder.schema));
        }
        self.encoder.ids.shift(t, parts.len() - 1);
        parts.into_iter().try_for_each(|part| self.encoder.write(&stamp, part, out))?;
        self.encoder.schema.apply(&changes);
        Ok(())
    }

    /// What the transactions require to be deferred. `is_restricted` is true if a policy hides a part of them.
    pub fn into_needed(mut self, is_restricted: bool) -> Deferred {
        if is_restricted || self.excisions > 0 {
            self.needed.constraints = true;
            self.needed.composites.append(&mut self.suspects);
        }
        // Backfilling a composite would also compute any other that shares a member with it.
        let (schema, needed) = (&self.encoder.schema, &mut self.needed.composites);
        let shares = |one: i64, other: i64| {
            schema.element(one).members.iter().any(|member| schema.element(other).members.contains(member))
        };
        while let Some(&other) =
            schema.composites.difference(needed).find(|other| needed.iter().any(|one| shares(*one, **other)))
        {
            needed.insert(other);
        }
        self.needed.constraints |= !self.needed.composites.is_empty();
        self.needed
    }

    /// Removes the time and the principal of the transaction `own` from `facts`, and returns what states them in the copy.
    fn take_stamp(&mut self, own: i64, facts: &mut Vec<Fact>) -> Vec<Fact> {
        let Authors { principal, author, importers } = self.authors;
        let has_author = facts.iter().any(|fact| (fact.e, fact.a) == (own, author));
        let a = importers.filter(|_| has_author).unwrap_or(author);
        self.instant = facts.extract_if(.., |fact| fact.e == own && fact.is(TX_INSTANT)).collect();
        let principals = facts.extract_if(.., |fact| fact.e == own && Some(fact.a) == principal);
        self.instant.iter().cloned().chain(principals.map(|fact| Fact { a, ..fact })).collect()
    }

    /// The definitions of the attributes for authors, if `facts` install `:annals/principal`.
    fn author_attributes(&self, facts: &[Fact]) -> Vec<Fact> {
        let (Authors { principal, author, importers }, schema) = (self.authors, &self.encoder.schema);
        let is_defined = |id| facts.iter().any(|fact| fact.e == id);
        if !principal.is_some_and(|id| !schema.element(id).is_attribute && is_defined(id)) {
            return Vec::new();
        }
        let wanted = [
            (Some(author), ORIGINAL_AUTHOR, "db.cardinality/one"),
            (importers, IMPORTERS, "db.cardinality/many"),
        ];
        let reference = |name| Edn::long(schema.holder(name).unwrap_or_default());
        let define = |(id, ident, cardinality): (Option<i64>, &str, _)| {
            let id = id.filter(|id| !schema.element(*id).is_attribute && !is_defined(*id))?;
            Some([
                schema.fact(id, "db/ident", Edn::keyword(ident)),
                schema.fact(id, "db/valueType", reference("db.type/string")),
                schema.fact(id, "db/cardinality", reference(cardinality)),
            ])
        };
        wanted.into_iter().filter_map(define).flatten().collect()
    }

    /// Drops the composite tuples, which follow their members, and restates a member where a tuple was backfilled. A member
    /// that changes without its tuple shows that the tuple was excised or is hidden.
    fn replace_composites(&mut self, facts: &mut Vec<Fact>) {
        let schema = &self.encoder.schema;
        if schema.composites.is_empty() {
            return;
        }
        let changed: HashSet<(i64, i64)> = facts.iter().map(|fact| (fact.e, fact.a)).collect();
        let tuples = Vec::from_iter(facts.extract_if(.., |fact| schema.composites.contains(&fact.a)));
        for &composite in &schema.composites {
            let members = &schema.element(composite).members;
            let is_alone =
                |fact: &&Fact| members.contains(&fact.a) && !changed.contains(&(fact.e, composite));
            for fact in facts.iter().filter(is_alone) {
                if fact.added { &mut self.needed.composites } else { &mut self.suspects }.insert(composite);
            }
        }
        let is_replayed = |composite| !self.deferred.composites.contains(&composite);
        for tuple in tuples.iter().filter(|tuple| tuple.added && is_replayed(tuple.a)) {
            if !schema.element(tuple.a).members.iter().any(|member| changed.contains(&(tuple.e, *member))) {
                let is_unwanted = |other| is_replayed(other) && !changed.contains(&(tuple.e, other));
                facts.extend(schema.backfill(tuple, is_unwanted));
            }
        }
    }

    /// Applies `fact` to the withheld facts, if it is deferred.
    fn withhold(&mut self, fact: &Fact) -> bool {
        let is_constraint = self.deferred.constraints && CONSTRAINTS.iter().any(|name| fact.is(name));
        let is_deferred =
            is_constraint || (self.deferred.composites.contains(&fact.e) && !fact.is("db/ident"));
        match (is_deferred, fact.added) {
            (false, _) => {}
            (true, true) => self.withheld.push(fact.clone()),
            (true, false) => self.withheld.retain(|old| (old.e, old.a, &old.v) != (fact.e, fact.a, &fact.v)),
        }
        is_deferred
    }
}

/// Whether a rule may accept the original writer and reject the importer.
fn depends_on_writer(fact: &Fact) -> bool {
    let body = fact.v.as_str().filter(|_| fact.is("db/fn")).unwrap_or_default();
    body.contains(PRINCIPAL)
        || body.contains("annals/claim")
        || (fact.is(ALWAYS) && [PRINCIPAL, TX_INSTANT].iter().any(|name| fact.v == Edn::keyword(*name)))
}
