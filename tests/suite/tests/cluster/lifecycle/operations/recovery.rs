//! The loss of the whole cluster, and its recovery from a copy of all databases.

use std::fs;

use annals_suite::harness::printed;

use crate::lifecycle::life::Life;
use crate::lifecycle::site::call;

/// A new cluster gets the databases that were not deleted, and every credential reads exactly what it read before.
pub fn recover_cluster(life: &mut Life<'_>) -> Option<()> {
    let before = reads(life)?;
    let (location, deleted) = (format!("all-{}", life.fresh()), life.create_database());
    call("a write", life.site.admin.transact(&deleted, r#"[{:db/doc "deleted"}]"#));
    life.site.run(&["backup", "--all", &location]);
    call("a deletion", life.site.admin.delete_database(&deleted));
    life.observers.clear();
    life.device = None;

    let (method, shell) = (life.random.u8(..3), life.site.shell());
    life.note(format!("copy all databases by method {method}, lose the cluster, and restore it"));
    match method {
        0 => life.site.run(&["backup", "--all", &location]),
        1 => life.site.run(&["clone", "cluster", &location]),
        _ => {}
    }
    life.site.while_stopped(|directory| {
        let member = directory.join("node-1");
        if method == 2 {
            shell.ok(&["clone", member.to_str().expect("the path is UTF-8"), &location]);
        }
        fs::remove_dir_all(member).expect("the data directory is lost");
    });
    life.site.run(&["restore", "--all", &location]);
    life.backup = None;
    life.observe();

    let databases = call("the databases", life.site.admin.list_databases());
    assert_eq!(Vec::from_iter(databases.iter().map(|info| &info.name)), [&life.database]);
    assert_eq!(reads(life)?, before, "a credential reads something else after the restore");
    Some(())
}

/// For each credential, the datoms that it reads, or `None` if it is rejected. Only a server has credentials.
fn reads(life: &Life<'_>) -> Option<Vec<(&'static str, Option<String>)>> {
    let credentials = life.site.server.as_ref()?.credentials();
    let mut reads = Vec::new();
    for (name, cli) in credentials {
        let output = cli.output(&["datoms", &life.database, "eavt"]);
        assert_eq!(output.status.success(), !name.starts_with("revoked"), "{name}: {output:?}");
        reads.push((name, output.status.success().then(|| printed(&output))));
    }
    Some(reads)
}
