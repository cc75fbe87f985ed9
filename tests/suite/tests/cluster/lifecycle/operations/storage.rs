//! Operations on processes and stored data, and those that make a new database from the one in use.

use std::collections::BTreeMap;
use std::rc::Rc;

use annals_client::DEFAULT_TIMEOUT;
use annals_wire::v1;

use super::changes::redefine;
use crate::lifecycle::life::Life;
use crate::lifecycle::model::{Datom, Datoms, Fact, Facts, fold};
use crate::lifecycle::observer::{assert_same, facts, log};
use crate::lifecycle::schema::{KEY, Kind, Schema};
use crate::lifecycle::site::call;

/// One consumer misses some steps, and then resumes.
pub fn disconnect_feed(life: &mut Life<'_>) -> Option<()> {
    let (at, steps) = (life.random.usize(..life.observers.len()), life.random.u32(2..8));
    life.note(format!("disconnect the feed of {:?} for {steps} steps", life.observers[at].reader));
    life.observers[at].feed.disconnect(steps);
    Some(())
}

pub fn index(life: &mut Life<'_>) -> Option<()> {
    checkpoint(life);
    Some(())
}

pub fn collect_garbage(life: &mut Life<'_>) -> Option<()> {
    if life.site.server.is_none() && life.one_in(2) {
        // This is safe only while no other process indexes.
        checkpoint(life);
        life.note("gc --retain 0s");
        life.site.run(&["gc", "--retain", "0s"]);
    } else {
        life.note("gc");
        call("gc", life.site.admin.collect_garbage(false, DEFAULT_TIMEOUT));
    }
    Some(())
}

pub fn restart(life: &mut Life<'_>) -> Option<()> {
    let kill = life.one_in(2);
    life.note(if kill { "kill and restart" } else { "stop and restart" });
    life.site.restart(kill);
    life.observe();
    Some(())
}

pub fn fork(life: &mut Life<'_>) -> Option<()> {
    life.site.server.as_ref()?;
    let (root, name) = (checkpoint(life).root_hash, life.unused_database_name());
    life.note(format!("fork as {name}"));
    call("a fork", life.site.admin.restore_database(&name, root, DEFAULT_TIMEOUT));
    life.move_to(name);
    Some(())
}

pub fn back_up(life: &mut Life<'_>) -> Option<()> {
    add_restore_point(life);
    Some(())
}

pub fn restore(life: &mut Life<'_>) -> Option<()> {
    let (location, name) = (add_restore_point(life), life.unused_database_name());
    let last = life.model.t();
    let t = (!life.one_in(4)).then(|| life.random.u64(life.first_t.max(last / 2)..=last));
    let option = t.map_or(String::new(), |t| format!(" --t {t}"));
    let command = format!("restore {location} {} --as {name}{option}", life.database);
    life.note(&command);
    life.site.run(&command.split(' ').collect::<Vec<_>>());
    life.model.truncate(t.unwrap_or(last));
    life.move_to(name);
    Some(())
}

/// The copy has the current facts and names. It has new ids, its own log, and every composite that its rows imply.
pub fn export_and_import(life: &mut Life<'_>) -> Option<()> {
    let mut schema = Schema::clone(&life.model.schema());
    let is_stated = |fact: &Fact| !matches!(schema.kind(fact.a), Kind::Composite(_));
    let stated: Vec<Fact> = life.model.facts().into_iter().filter(is_stated).collect();
    let exported = life.model.evaluate(&[], &stated).ok()?;
    let name = life.create_database();
    let file = format!("{name}.edn");
    life.note(format!("export, and import into {name}"));
    life.site.run(&["export", &life.database, &file]);
    life.site.run(&["import", &name, &file, "--yes"]);

    let db = call("the copy", life.site.admin.db(&name));
    let imported = facts(&db, &schema);
    assert_same("the imported copy", &by_key(&imported, &schema), &by_key(&exported, &schema));
    schema.names.retain(|name, a| schema.attributes[*a].name == *name);
    life.model.log = log(&life.site.admin, &db, &schema);
    life.model.schemas = std::iter::repeat_n(Rc::new(schema), db.basis_t() as usize).collect();
    life.move_to(name);
    // Which names the copy's functions and spec mention is up to the import, so they are replaced once they have worked.
    life.compare();
    for operation in [super::writes::call_function, super::writes::ensure_spec, redefine] {
        operation(life);
        life.compare();
    }
    life.first_t = life.model.t();
    Some(())
}

/// The copy has the same log, apart from ids. After an excision, it may get composites and rules only at its end.
pub fn move_history(life: &mut Life<'_>) -> Option<()> {
    let (schema, name) = (life.model.schema(), life.create_database());
    let file = format!("{name}.edn");
    life.note(format!("export the history, and import it into {name}"));
    life.site.run(&["export", &life.database, &file, "--history"]);
    life.site.run(&["import", &name, &file]);

    let db = call("the copy", life.site.admin.db(&name));
    let imported = log(&life.site.admin, &db, &schema);
    let keyed = |log: &Datoms| -> Datoms {
        let keys: Facts = log.iter().map(|datom| datom.fact.clone()).filter(|fact| fact.a == KEY).collect();
        let is_replayed =
            |it: &&Datom| !life.has_excised || !matches!(schema.kind(it.fact.a), Kind::Composite(_));
        let convert = with_keys(&keys, &schema);
        log.iter().filter(is_replayed).map(|datom| Datom { fact: convert(&datom.fact), ..*datom }).collect()
    };
    assert_same("the imported log", &keyed(&imported), &keyed(&life.model.log));
    assert_same(
        "the imported facts",
        &by_key(&fold(&imported), &schema),
        &by_key(&life.model.facts(), &schema),
    );
    if db.basis_t() != life.model.t() {
        assert!(life.has_excised, "the copy has another t");
        life.model.schemas.resize(db.basis_t() as usize, schema);
        life.first_t = db.basis_t();
    }
    life.model.log = imported;
    life.move_to(name);
    Some(())
}

fn checkpoint(life: &mut Life<'_>) -> v1::DatabaseInfo {
    life.note("index");
    call("an index", life.site.admin.checkpoint(&life.database, DEFAULT_TIMEOUT))
}

/// Backs up the database, and returns the location.
pub fn add_restore_point(life: &mut Life<'_>) -> String {
    let location = life.backup.take().unwrap_or_else(|| {
        // The newest index of a store may be older than an excision.
        if life.site.server.is_none() {
            checkpoint(life);
        }
        format!("backup-{}", life.fresh())
    });
    life.note(format!("back up to {location}"));
    life.site.back_up(&life.database, &location);
    life.backup.insert(location).clone()
}

/// `facts` with the keys of rows in place of their ids.
fn by_key(facts: &Facts, schema: &Schema) -> Facts {
    facts.iter().map(with_keys(facts, schema)).collect()
}

/// Replaces the ids of rows with the keys that they have in `facts`.
fn with_keys<'a>(facts: &'a Facts, schema: &'a Schema) -> impl Fn(&Fact) -> Fact + 'a {
    let keys = facts.iter().filter(|fact| fact.a == KEY);
    let keys: BTreeMap<String, &String> = keys.map(|key| (key.e.to_string(), &key.v)).collect();
    move |Fact { e, a, v }| {
        let key = |id: &String| *keys.get(id).unwrap_or_else(|| panic!("row {id} has no key"));
        Fact {
            e: key(&e.to_string()).parse().expect("a key is a number"),
            a: *a,
            v: if schema.kind(*a) == Kind::Reference { key(v).clone() } else { v.clone() },
        }
    }
}
