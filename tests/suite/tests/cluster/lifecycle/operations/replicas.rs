//! Operations during which the device is offline, and has queued edits.

use std::fs;

use annals_client::Code;

use super::changes::rename;
use super::storage::add_restore_point;
use super::writes::create;
use crate::compatibility::copy;
use crate::lifecycle::life::Life;
use crate::lifecycle::model::{Fact, Reader};
use crate::lifecycle::schema::{KEY, TENANT, TITLE};
use crate::lifecycle::site::{TENANTS, call, wait};

/// The edit is committed, also if its attribute is renamed meanwhile.
pub fn edit_offline(life: &mut Life<'_>) -> Option<()> {
    let edit = queue_edit(life, None)?;
    rename(life);
    commit_edit(life, edit)
}

/// The database is replaced by a backup that has everything, and the queue continues.
pub fn restore_in_place(life: &mut Life<'_>) -> Option<()> {
    let edit = queue_edit(life, None)?;
    let location = add_restore_point(life);
    life.note("delete, and restore under the same name");
    life.observers.clear();
    call("a deletion", life.site.admin.delete_database(&life.database));
    life.site.run(&["restore", &location, &life.database]);
    life.backup = None;
    commit_edit(life, edit)
}

/// The server's disk is rolled back, and another row gets the id of the one that the device has edited.
pub fn roll_back(life: &mut Life<'_>) -> Option<()> {
    let (reader, model) = (life.device.as_ref()?.reader, life.model.clone());
    editable(life).then_some(())?;
    let snapshot = life.site.path(&format!("snapshot-{}", life.model.t()));
    life.note("take a snapshot of the disk");
    life.site.while_stopped(|directory| copy(directory, &snapshot).expect("a copy"));
    life.observe();
    let tenant = if let Reader::Tenant(name, _) = reader { name } else { TENANTS[0] };
    let (key, schema) = (life.fresh(), life.model.schema());
    let forms = format!(r#"{{:db/id "lost" {} {key} {} {tenant:?}}}"#, schema.name(KEY), schema.name(TENANT));
    let e = life.transact(&life.site.admin.clone(), &forms).expect("the row is new").tempids[0].1;
    let facts = [Fact { e, a: KEY, v: key.to_string() }, Fact { e, a: TENANT, v: format!("{tenant:?}") }];
    life.model.commit(&life.model.evaluate(&[], &facts).expect("the key is new"), life.model.schema());
    life.compare();
    queue_edit(life, Some(e)).expect("the reader can edit the row");

    life.note("roll back the disk");
    life.observers.clear();
    life.site.while_stopped(|directory| {
        fs::remove_dir_all(directory)
            .and_then(|()| fs::rename(&snapshot, directory))
            .expect("the files move");
    });
    life.model = model;
    create(life);
    life.observe();
    let replica = life.device.as_ref()?.replica.clone();
    wait("the rejection", replica.status().wait_for(|status| status.rejections > 0)).expect("it is open");
    let codes: Vec<Code> = replica.take_rejections().iter().map(|rejection| rejection.error.code()).collect();
    assert_eq!(codes, [Code::Diverged]);
    // An empty transaction has used up its id.
    life.model.commit(&life.model.facts(), life.model.schema());
    Some(())
}

/// Whether a title can be edited without effects on other attributes, which a policy may deny.
fn editable(life: &Life<'_>) -> bool {
    let schema = life.model.schema();
    let is_permitted =
        |reader| !matches!(reader, Reader::Tenant(_, policy) if !policy.permits(&schema, TITLE));
    [KEY, TENANT, TITLE].iter().all(|a| schema.composites_of(*a).is_empty())
        && life.device.as_ref().is_some_and(|it| is_permitted(it.reader))
}

/// Takes the device offline, and lets it set the title of row `e`, or of any row that it has.
fn queue_edit(life: &mut Life<'_>, e: Option<u64>) -> Option<Fact> {
    let (offline, readable) = (life.site.offline()?, life.model.readable(life.device.as_ref()?.reader));
    let v = format!(r#""offline {}""#, life.fresh());
    let edits = life.model.rows().into_iter().map(|e| Fact { e, a: TITLE, v: v.clone() }).filter(readable);
    let edits: Vec<Fact> = edits.filter(|edit| e.is_none_or(|e| edit.e == e) && editable(life)).collect();
    let edit = life.random.choice(edits)?;
    let forms = format!("[[:db/add {} {} {v}]]", edit.e, life.any_name(TITLE));
    life.note(format!("queue offline: {forms}"));
    life.open_device(Some(&offline));
    let pending = life.device.as_ref()?.replica.transact(&forms).expect("it is stored");
    assert!(pending.unpredicted.is_none(), "{:?}", pending.unpredicted);
    Some(edit)
}

/// Takes the device online, and waits for the commit of its edit.
fn commit_edit(life: &mut Life<'_>, edit: Fact) -> Option<()> {
    life.note("reconnect the device");
    life.observe();
    let replica = life.device.as_ref()?.replica.clone();
    wait("the outcome", replica.status().wait_for(|status| status.pending == 0)).expect("it is open");
    let rejections = replica.rejections();
    assert!(rejections.is_empty(), "{rejections:?}");
    life.model
        .commit(&life.model.evaluate(&[], &[edit]).expect("no composite is affected"), life.model.schema());
    Some(())
}
