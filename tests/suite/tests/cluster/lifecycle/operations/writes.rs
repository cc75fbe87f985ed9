//! Operations on rows: assertions, retractions, reverts and excisions.

use annals_client::{Client, Code, Kind as ErrorKind};
use annals_suite::harness::errors;

use crate::lifecycle::life::Life;
use crate::lifecycle::model::{Datom, Fact, Facts, NEW};
use crate::lifecycle::schema::{Attr, KEY, Kind, Schema, TAGS, TENANT, TITLE};
use crate::lifecycle::site::TENANTS;

pub fn create(life: &mut Life<'_>) -> Option<()> {
    let mut facts = vec![Fact { e: NEW, a: KEY, v: life.fresh().to_string() }];
    for a in writable(&life.model.schema()) {
        if a == TENANT || !life.one_in(4) {
            facts.extend(random_fact(life, NEW, a));
        }
    }
    assert_facts(life, &life.site.admin.clone(), facts)
}

/// Writes some attributes of one or two rows.
pub fn update(life: &mut Life<'_>) -> Option<()> {
    let mut rows = life.model.rows();
    life.random.shuffle(&mut rows);
    let mut facts = Vec::new();
    for e in rows.into_iter().take(life.random.usize(1..=2)) {
        for a in writable(&life.model.schema()) {
            if life.one_in(if a == TENANT { 12 } else { 2 }) {
                facts.extend(random_fact(life, e, a));
            }
        }
    }
    assert_facts(life, &life.site.admin.clone(), facts)
}

pub fn retract(life: &mut Life<'_>) -> Option<()> {
    let (e, writable) = (random_row(life)?, writable(&life.model.schema()));
    let own = life.model.facts().into_iter().filter(|fact| fact.e == e && writable.contains(&fact.a));
    let fact = life.random.choice(own.collect::<Vec<_>>())?;
    let forms = format!("[:db/retract {e} {} {}]", life.any_name(fact.a), fact.v);
    write(life, &life.site.admin.clone(), &forms, &[fact], Vec::new())
}

pub fn delete(life: &mut Life<'_>) -> Option<()> {
    let (e, schema) = (random_row(life)?, life.model.schema());
    let (facts, mut deleted) = (life.model.facts(), vec![e]);
    let goes = |fact: &Fact, deleted: &[u64]| deleted.iter().any(|e| involves(&schema, fact, *e));
    while let Some(referrer) = facts.iter().find(|fact| {
        schema.on_delete(fact.a) == Some("cascade") && goes(fact, &deleted) && !deleted.contains(&fact.e)
    }) {
        deleted.push(referrer.e);
    }
    let stays = |fact: &Fact| schema.on_delete(fact.a) == Some("reject") && !deleted.contains(&fact.e);
    let retracted: Vec<_> =
        facts.iter().filter(|fact| goes(fact, &deleted) && !stays(fact)).cloned().collect();
    write(life, &life.site.admin.clone(), &format!("[:db/retractEntity {e}]"), &retracted, Vec::new())
}

/// Only a checked reference must have a target that exists.
pub fn refer_to_nothing(life: &mut Life<'_>) -> Option<()> {
    let (e, schema) = (random_row(life)?, life.model.schema());
    let a = life.random.choice(schema.matching(|a, _| schema.on_delete(a).is_some()))?;
    assert_facts(life, &life.site.admin.clone(), vec![Fact { e, a, v: "7".to_owned() }])
}

pub fn move_to_other_tenant(life: &mut Life<'_>) -> Option<()> {
    let (e, facts) = (random_row(life)?, life.model.facts());
    let mut owners = TENANTS.iter().map(|name| Fact { e, a: TENANT, v: format!("{name:?}") });
    assert_facts(life, &life.site.admin.clone(), vec![owners.find(|owner| !facts.contains(owner))?])
}

/// A tenant can write what it can read.
pub fn write_as_tenant(life: &mut Life<'_>) -> Option<()> {
    let (at, schema) = (life.random.choice(0..life.tenants().len())?, life.model.schema());
    let plain =
        schema.matching(|a, kind| kind == Kind::Text && a != TENANT && schema.composites_of(a).is_empty());
    let (e, a) = (random_row(life)?, life.random.choice(plain)?);
    let fact = random_fact(life, e, a)?;
    let (reader, client) = (life.observers[1 + at].reader, life.observers[1 + at].client.clone());
    life.note(format!("as {}:", TENANTS[at]));
    if life.model.readable(reader)(&fact) {
        return assert_facts(life, &client, vec![fact]);
    }
    let forms = assertion(life, &fact);
    assert_eq!(life.reject(&client, &forms), Code::PolicyDenied);
    Some(())
}

pub fn call_function(life: &mut Life<'_>) -> Option<()> {
    let e = random_row(life)?;
    let title = random_fact(life, e, TITLE)?;
    write(life, &life.site.admin.clone(), &format!("[:rules/retitle {e} {}]", title.v), &[], vec![title])
}

/// Calls that each move a tag to another row must conserve the number of tags, or be rejected together.
pub fn pass_tags(life: &mut Life<'_>) -> Option<()> {
    let (before, admin) = (life.model.facts(), life.site.admin.clone());
    let least_tag = |facts: &Facts, from: u64, to: u64| {
        let is_movable = |fact: &&Fact| {
            (fact.e, fact.a) == (from, TAGS) && !facts.contains(&Fact { e: to, ..(*fact).clone() })
        };
        facts.iter().find(is_movable).cloned()
    };
    let tagged = Vec::from_iter(before.iter().filter(|fact| fact.a == TAGS).map(|fact| fact.e));
    let (mut after, mut forms, mut are_independent) = (before.clone(), String::new(), true);
    for _ in 0..life.random.usize(2..=3) {
        let (from, to) = (*life.random.choice(&tagged)?, random_row(life)?);
        forms += &format!("[:rules/pass-tag {from} {to}]");
        let tag = least_tag(&after, from, to);
        are_independent &= tag == least_tag(&before, from, to);
        if let Some(tag) = tag {
            after.remove(&tag);
            after.insert(Fact { e: to, ..tag });
        }
    }
    if !are_independent {
        assert_eq!(life.reject(&admin, &forms), Code::CallConflict);
        return Some(());
    }
    assert_eq!(after.len(), before.len(), "the model conserves the tags");
    let retracted = Vec::from_iter(before.difference(&after).cloned());
    write(life, &admin, &forms, &retracted, after.difference(&before).cloned().collect())
}

/// The spec requires a title.
pub fn ensure_spec(life: &mut Life<'_>) -> Option<()> {
    let (e, admin) = (random_row(life)?, life.site.admin.clone());
    let forms = format!("{{:db/id {e} :db/ensure :rules/titled}}");
    if life.model.facts().iter().any(|fact| (fact.e, fact.a) == (e, TITLE)) {
        return write(life, &admin, &forms, &[], Vec::new());
    }
    assert_eq!(life.reject(&admin, &forms), Code::EntityAttr);
    Some(())
}

/// Reverts one of the last writes. That must fail if one of its facts has changed since, and succeed if no fact has.
pub fn revert(life: &mut Life<'_>) -> Option<()> {
    let (schema, facts) = (life.model.schema(), life.model.facts());
    let is_stated =
        |it: &&Datom| it.t > life.first_t && !matches!(schema.kind(it.fact.a), Kind::Composite(_));
    let stated: Vec<Datom> = life.model.log.iter().filter(is_stated).cloned().collect();
    let writes: Vec<&[Datom]> = stated.chunk_by(|x, y| x.t == y.t).rev().take(3).collect();
    let datoms = *life.random.choice(&writes)?;
    let (t, side) = (datoms[0].t, |added| datoms.iter().filter(move |datom| datom.added == added));
    let [added, retracted] = [true, false].map(|added| Vec::from_iter(side(added).map(|it| it.fact.clone())));
    let expected = life.model.evaluate(&added, &retracted);

    life.note(format!("t {}: revert {t}", life.model.t() + 1));
    // A range would skip an earlier write that is reverted already.
    let as_range = t == writes[0][0].t && !life.has_excised && t.is_multiple_of(2);
    let which = if as_range { format!("--from {t} --to {}", t + 1) } else { t.to_string() };
    let output = life.site.cli().output(&format!("revert {} {which} --yes", life.database));
    if output.status.success() {
        assert!(
            datoms.iter().all(|it| facts.contains(&it.fact) == it.added),
            "a later change was overwritten"
        );
        life.model.commit(&expected.expect("the model accepts the revert"), schema);
    } else {
        let error = errors(&output);
        life.note(format!("  rejected: {error}"));
        let codes = [ErrorKind::Incorrect, ErrorKind::Conflict].map(|kind| Some(kind.exit_code().into()));
        assert!(codes.contains(&output.status.code()), "{error}");
        assert!(
            t < writes[0][0].t || life.has_excised || expected.is_err(),
            "the last write can be reverted"
        );
    }
    Some(())
}

/// Excises a row, which may have been deleted.
pub fn excise_row(life: &mut Life<'_>) -> Option<()> {
    let created = life.model.log.iter().filter(|datom| datom.added && datom.fact.a == KEY);
    let e = life.random.choice(created.map(|datom| datom.fact.e).collect::<Vec<_>>())?;
    let schema = life.model.schema();
    excise(life, &format!("{{:db/excise {e}}}"), |fact| involves(&schema, fact, e), u64::MAX)
}

/// Excises an attribute of all rows or of one, often only up to a cutoff.
pub fn excise_attribute(life: &mut Life<'_>) -> Option<()> {
    let (e, schema) = (random_row(life)?, life.model.schema());
    // The hardest case is a fact that only the log still has.
    let (history, writable, only_forgotten) = (life.model.history(), writable(&schema), !life.one_in(3));
    let assertions = life.model.log.iter().filter(|datom| datom.added && writable.contains(&datom.fact.a));
    let candidates: Vec<_> = assertions.filter(|datom| !only_forgotten || !history.contains(datom)).collect();
    let near = life.random.choice(candidates)?;
    let (a, cutoff) = (near.fact.a, near.t + u64::from(life.random.u8(..3) == 0));
    let (name, composites, row) = (life.any_name(a), schema.composites_of(a), life.one_in(4).then_some(e));
    let target = row.map_or(name.clone(), |e| format!("{e} :db.excise/attrs [{name}]"));
    let named = |fact: &Fact| {
        (fact.a == a || composites.contains(&fact.a)) && row.is_none_or(|e| involves(&schema, fact, e))
    };
    if life.one_in(4) {
        return excise(life, &format!("{{:db/excise {target}}}"), named, u64::MAX);
    }
    let forms = format!("{{:db/excise {target} :db.excise/beforeT {cutoff}}}");
    if composites.is_empty() {
        return excise(life, &forms, named, cutoff);
    }
    assert_eq!(life.reject(&life.site.admin.clone(), &forms), Code::InvalidExcision);
    Some(())
}

fn excise(life: &mut Life<'_>, forms: &str, named: impl Fn(&Fact) -> bool, cutoff: u64) -> Option<()> {
    life.transact(&life.site.admin.clone(), forms).expect("the model accepts the excision");
    life.model.excise(named, cutoff);
    (life.backup, life.has_excised) = (None, true);
    life.invalidate_feeds();
    Some(())
}

fn assert_facts(life: &mut Life<'_>, client: &Client, facts: Vec<Fact>) -> Option<()> {
    facts.first()?;
    let forms: Vec<String> = facts.iter().map(|fact| assertion(life, fact)).collect();
    write(life, client, &forms.join(" "), &[], facts)
}

/// Sends `forms`, which state these retractions and assertions. The database and the model must agree on the outcome.
fn write(
    life: &mut Life<'_>,
    client: &Client,
    forms: &str,
    retracted: &[Fact],
    mut asserted: Vec<Fact>,
) -> Option<()> {
    let outcome = life.transact(client, forms);
    if let Some((_, id)) = outcome.as_ref().ok().and_then(|report| report.tempids.first()) {
        life.note(format!("  created {id}"));
        asserted.iter_mut().for_each(|fact| fact.e = *id);
    }
    let expected = life.model.evaluate(retracted, &asserted);
    assert_eq!(outcome.err().map(|error| error.code()), expected.as_ref().err().copied(), "the rejection");
    if let Ok(after) = expected {
        life.model.commit(&after, life.model.schema());
    }
    Some(())
}

fn assertion(life: &mut Life<'_>, Fact { e, a, v }: &Fact) -> String {
    let entity = if *e == NEW { "\"new\"".to_owned() } else { e.to_string() };
    format!("[:db/add {entity} {} {v}]", life.any_name(*a))
}

fn writable(schema: &Schema) -> Vec<Attr> {
    schema.matching(|_, kind| matches!(kind, Kind::Text | Kind::Tags | Kind::Reference))
}

/// Whether a fact is about row `e`, or refers to it.
fn involves(schema: &Schema, fact: &Fact, e: u64) -> bool {
    fact.e == e || schema.kind(fact.a) == Kind::Reference && fact.v == e.to_string()
}

fn random_row(life: &mut Life<'_>) -> Option<u64> {
    life.random.choice(life.model.rows())
}

/// There are few values, so that they recur and conflict.
fn random_fact(life: &mut Life<'_>, e: u64, a: Attr) -> Option<Fact> {
    let v = match life.model.schema().kind(a) {
        Kind::Reference => random_row(life)?.to_string(),
        _ if a == TENANT => format!("{:?}", life.random.choice(TENANTS)?),
        _ => format!("\"v{a}-{}\"", life.random.u8(..5)),
    };
    Some(Fact { e, a, v })
}
