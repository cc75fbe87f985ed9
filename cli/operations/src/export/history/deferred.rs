//! The rules that take effect only after the last transaction of a history, at the same instant.
//!
//! The original checked each transaction as a whole, and for its writer. What an excision or a policy leaves of it, or a part
//! of it, may violate the same rules. The database would also compute composite tuples that the original has erased or hides.

use std::collections::BTreeSet;
use std::io::Write;

use annals_client::Edn;
use annals_edn::{Error, Node};
use annals_wire::v1::{DatomsMode, IndexKind};

use super::backfill::Backfills;
use super::schema::{Fact, Schema};
use super::split::pack;
use super::translate::Translator;
use crate::export::constraints::{CONSTRAINTS, ON_DELETE, TARGET};
use crate::export::reader::Reader;
use crate::failure::Failure;
use crate::history::log::Datom;

/// The number of composite tuples that are backfilled together.
const MAX_TUPLES: usize = 10_000;
const UNIQUE: &str = "db/unique";

#[derive(Default)]
pub struct Deferred {
    /// All attribute predicates, specs that are always enforced, and rules of checked references.
    pub constraints: bool,
    /// The definitions of these composites. Their idents stay in place.
    pub composites: BTreeSet<i64>,
}

/// Writes the transactions that add what `translator` has withheld, and returns the warnings about it.
///
/// # Errors
/// A request fails, or `out` cannot be written.
pub async fn write(
    reader: &Reader<'_>,
    translator: &mut Translator,
    out: &mut impl Write,
) -> Result<Vec<String>, Failure> {
    let is_constraint = |fact: &Fact| CONSTRAINTS.iter().any(|name| fact.is(name));
    let (mut constraints, definitions): (Vec<_>, Vec<_>) =
        std::mem::take(&mut translator.withheld).into_iter().partition(is_constraint);
    let schema = translator.encoder.schema.clone();
    let composites = translator.deferred.composites.clone();
    let mut warnings = install_composites(reader, translator, &schema, &definitions, out).await?;
    let is_rule = |fact: &Fact| fact.is(TARGET) || fact.is(ON_DELETE);
    for a in BTreeSet::from_iter(constraints.iter().filter(|fact| is_rule(fact)).map(|fact| fact.e)) {
        let target = constraints.iter().find(|fact| fact.e == a && fact.is(TARGET));
        if has_missing_target(reader, a, target.map(|fact| &fact.v)).await? {
            constraints.retain(|fact| fact.e != a || !is_rule(fact));
            let name = describe(&schema, a);
            warnings.push(format!(
                "warning: not exported: the rule of {name}, because a target is excised or hidden"
            ));
        }
    }
    let late = BTreeSet::from_iter(constraints.iter().map(|fact| fact.name.to_string()));
    let late = Vec::from_iter(late.into_iter().chain(composites.iter().map(|a| describe(&schema, *a))));
    if !late.is_empty() {
        warnings.push(format!(
            "warning: the copy has these only from the last instant on, because earlier transactions could not be \
             replayed with them: {}",
            late.join(", ")
        ));
    }
    append(translator, constraints, out)?;
    Ok(warnings)
}

/// Installs and backfills the deferred composites, and returns the warnings about those that differ in the copy.
async fn install_composites(
    reader: &Reader<'_>,
    translator: &mut Translator,
    schema: &Schema,
    definitions: &[Fact],
    out: &mut impl Write,
) -> Result<Vec<String>, Failure> {
    let unique = BTreeSet::from_iter(definitions.iter().filter(|fact| fact.is(UNIQUE)).map(|fact| fact.e));
    let plan = Backfills::plan(reader, schema, &translator.deferred.composites, unique.clone()).await?;
    for &composite in &plan.order {
        let is_omitted = |fact: &Fact| fact.is(UNIQUE) && plan.inexact.contains(&composite);
        let definition = definitions.iter().filter(|fact| fact.e == composite && !is_omitted(fact));
        append(translator, definition.map(|fact| with_current_members(schema, fact)).collect(), out)?;
        backfill(reader, translator, &plan, composite, out).await?;
    }
    let warning = |composite: &i64| {
        let name = describe(schema, *composite);
        let consequence = if unique.contains(composite) {
            format!(", so its :{UNIQUE} is not exported")
        } else {
            String::new()
        };
        format!(
            "warning: the copy computes {name} for entities that do not have it in the original{consequence}"
        )
    };
    Ok(plan.inexact.iter().map(warning).collect())
}

fn append(translator: &mut Translator, facts: Vec<Fact>, out: &mut impl Write) -> std::io::Result<()> {
    let Translator { encoder, instant, .. } = translator;
    pack(&encoder.schema, facts).into_iter().try_for_each(|part| encoder.write(instant, part, out))
}

/// The names that the members had when a composite was installed may mean other attributes by now.
fn with_current_members(schema: &Schema, fact: &Fact) -> Fact {
    let names = schema.element(fact.e).members.iter().map(|member| schema.name(*member).cloned());
    match names.map(|name| name.map(|name| Node::Keyword(name).into())).collect() {
        Some(names) if fact.is("db/tupleAttrs") => Fact { v: Edn::vector(names), ..fact.clone() },
        _ => fact.clone(),
    }
}

/// Gives `composite` to the entities that have it in the original.
async fn backfill(
    reader: &Reader<'_>,
    translator: &mut Translator,
    plan: &Backfills<'_>,
    composite: i64,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let (Reader { client, database, read }, components) = (reader, [composite.to_string()]);
    let mut tuples = client.datoms(database, IndexKind::Aevt, DatomsMode::Datoms, &components, read).await?;
    let mut members = Vec::new();
    while let Some(row) = tuples.next().await? {
        let Some((_, Datom { e, a: name, v, added })) = Datom::of(row) else { continue };
        members.extend(plan.restatement(&Fact { e, a: composite, name, v, added }));
        if members.len() >= MAX_TUPLES {
            append(translator, std::mem::take(&mut members), out)?;
        }
    }
    Ok(append(translator, members, out)?)
}

/// Whether a value of the checked reference `a` violates its rule, so that the rule cannot be added.
async fn has_missing_target(reader: &Reader<'_>, a: i64, target: Option<&Edn>) -> Result<bool, Error> {
    let target = target.filter(|it| **it != Edn::keyword("db/id")).map(Edn::to_string).unwrap_or_default();
    let query = format!("[:find ?e :where [?e {a} ?v] (not [?v {target}]) :limit 1]");
    Ok(!reader.rows(&query, &[]).await?.is_empty())
}

fn describe(schema: &Schema, a: i64) -> String {
    schema.name(a).map_or_else(|| a.to_string(), ToString::to_string)
}
