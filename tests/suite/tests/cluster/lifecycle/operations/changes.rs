//! Operations on names, the schema and policies.

use annals_client::Kind as ErrorKind;

use crate::lifecycle::life::Life;
use crate::lifecycle::observer::query;
use crate::lifecycle::schema::{Attr, KEY, Kind, NAMESPACE, Policy, Schema, TENANT, TITLE};
use crate::lifecycle::site::call;

pub fn rename(life: &mut Life<'_>) -> Option<()> {
    let schema = life.model.schema();
    let a = match life.one_in(2) {
        true => life.random.choice([TENANT, TITLE, schema.hidden])?,
        false => random_attribute(life),
    };
    let name = fresh_name(life);
    give_names(life, &[(a, name.as_str())])
}

/// Gives a former name to a new attribute, to another one, or back to its owner.
pub fn reuse_name(life: &mut Life<'_>) -> Option<()> {
    let schema = life.model.schema();
    let former: Vec<_> = schema.names.iter().filter(|(name, a)| schema.name(**a) != *name).collect();
    let (name, _) = life.random.choice(former)?;
    if life.one_in(2) {
        return install(life, name.clone(), Kind::Text);
    }
    let a = random_attribute(life);
    give_names(life, &[(a, name.as_str())])
}

pub fn swap_names(life: &mut Life<'_>) -> Option<()> {
    let (schema, x) = (life.model.schema(), random_attribute(life));
    let y = life.random.choice(schema.matching(|a, _| a != x))?;
    give_names(life, &[(x, schema.name(y)), (y, schema.name(x))])
}

pub fn add_attribute(life: &mut Life<'_>) -> Option<()> {
    let (name, kind) = (fresh_name(life), life.random.choice([Kind::Text, Kind::Tags, Kind::Reference])?);
    install(life, name, kind)
}

/// Rows get the tuple when one of its members is next written.
pub fn add_composite(life: &mut Life<'_>) -> Option<()> {
    let schema = life.model.schema();
    if schema.matching(|_, kind| matches!(kind, Kind::Composite(_))).len() >= 2 {
        return None;
    }
    let mut members = schema.matching(|_, kind| matches!(kind, Kind::Key | Kind::Text));
    life.random.shuffle(&mut members);
    let name = fresh_name(life);
    install(life, name, Kind::Composite([members[0], members[1]]))
}

/// Gives a reference a rule, or another one.
pub fn check_reference(life: &mut Life<'_>) -> Option<()> {
    let mut schema = Schema::clone(&life.model.schema());
    let a = life.random.choice(schema.matching(|_, kind| kind == Kind::Reference))?;
    let (target, on_delete) = (life.any_name(KEY), life.random.choice(["remove", "reject", "cascade"])?);
    let forms =
        format!("{{:db/id {} :db.ref/target {target} :db.ref/onDelete :{on_delete}}}", life.any_name(a));
    schema.attributes[a].rule = Some((target, on_delete));
    life.alter(&forms, schema);
    Some(())
}

pub fn toggle_history(life: &mut Life<'_>) -> Option<()> {
    toggle(life, ":db/noHistory", |schema, a| &mut schema.attributes[a].no_history)
}

pub fn toggle_index(life: &mut Life<'_>) -> Option<()> {
    toggle(life, ":db/index", |schema, a| &mut schema.attributes[a].indexed)
}

/// Redefines the functions and the spec, which frees the former names in them, and may hide another attribute.
pub fn redefine(life: &mut Life<'_>) -> Option<()> {
    let mut schema = Schema::clone(&life.model.schema());
    if life.one_in(2) {
        schema.hidden = random_attribute(life);
    }
    let mut forms = schema.define();
    let db = call("the database", life.site.admin.db(&life.database));
    for row in query(&db, "[:find ?name :where [:rules/titled :db.entity/attrs ?name]]") {
        if row[0].to_string() != schema.name(TITLE) {
            forms += &format!(" [:db/retract :rules/titled :db.entity/attrs {}]", row[0]);
        }
    }
    life.alter(&forms, schema);
    life.invalidate_feeds();
    Some(())
}

pub fn replace_grant(life: &mut Life<'_>) -> Option<()> {
    let at = life.random.choice(0..life.tenants().len())?;
    life.policies[at] = life.random.choice(Policy::ALL)?;
    life.grant(at);
    life.observers[1 + at].feed.invalidate();
    life.observe();
    Some(())
}

fn give_names(life: &mut Life<'_>, names: &[(Attr, &str)]) -> Option<()> {
    let (mut schema, mut forms) = (Schema::clone(&life.model.schema()), String::new());
    for (a, name) in names {
        forms += &format!("{{:db/id {} :db/ident {name}}}", life.any_name(*a));
        schema.rename(*a, name);
    }
    alter_names(life, &forms, schema)
}

fn install(life: &mut Life<'_>, name: String, kind: Kind) -> Option<()> {
    let mut schema = Schema::clone(&life.model.schema());
    let a = schema.add(name, kind);
    // The model covers the composites that older rows do not have, which earlier releases have left behind.
    let forms = format!("{} [:db/checked \"annals.tx\"]", schema.declaration(a));
    alter_names(life, &forms, schema)
}

/// A name that a function or the spec mentions cannot pass to another attribute.
fn alter_names(life: &mut Life<'_>, forms: &str, schema: Schema) -> Option<()> {
    let before = life.model.schema();
    let reused = before.names.iter().filter(|(name, a)| schema.names.get(*name) != Some(*a));
    let forms = &reused.fold(forms.to_owned(), |forms, (name, _)| format!("{forms} [:db/reuse-name {name}]"));
    if before.is_redirected_by(&schema) {
        let code = life.reject(&life.site.admin.clone(), forms);
        assert!(matches!(code.kind(), ErrorKind::Incorrect | ErrorKind::Conflict), "{code:?}");
    } else {
        life.alter(forms, schema);
    }
    Some(())
}

fn toggle(life: &mut Life<'_>, property: &str, field: fn(&mut Schema, Attr) -> &mut bool) -> Option<()> {
    let (mut schema, a) = (Schema::clone(&life.model.schema()), random_attribute(life));
    let flag = field(&mut schema, a);
    *flag = !*flag;
    let forms = format!("{{:db/id {} {property} {flag}}}", life.any_name(a));
    life.alter(&forms, schema);
    Some(())
}

fn random_attribute(life: &mut Life<'_>) -> Attr {
    life.random.usize(..life.model.schema().attributes.len())
}

fn fresh_name(life: &mut Life<'_>) -> String {
    format!("{NAMESPACE}name-{}", life.fresh())
}
