//! Tests of on-demand loading, eviction, and roots that are read while frames arrive.

use super::*;

fn on_demand(shelf: &Arc<Shelf>, loading: Loading) -> (Reception, Arc<Databases>) {
    let databases = Arc::new(Databases::new(Arc::new(Reader(shelf.clone()))));
    (Reception::new(databases.clone(), Some(loading)), databases)
}

/// Databases with one transaction and a root.
fn indexed(shelf: &Shelf, count: u128) -> Vec<Origin> {
    let mut origins: Vec<_> = (1..=count).map(Origin::new).collect();
    for origin in &mut origins {
        origin.commit();
        origin.publish(shelf);
    }
    origins
}

fn load(reception: &mut Reception, name: &str) {
    let databases = reception.databases.clone();
    let _waiter = databases.demand.request(name);
    reception.load_requested();
    read_roots(reception);
}

fn loaded(databases: &Databases) -> Vec<String> {
    databases.all().iter().map(|database| database.name.clone()).collect()
}

fn published(roots: Vec<v1::FeedBehind>) -> Message {
    Message::Heartbeat(v1::FeedHeartbeat { roots, ..Default::default() })
}

/// The acknowledgement after the pending requests to resume.
fn acknowledgement(reception: &mut Reception) -> v1::SubscribeAck {
    reception.outgoing.acknowledge = true;
    let databases = reception.databases.clone();
    let last = std::iter::from_fn(|| reception.outgoing.next(&databases, 1)).last();
    match last.unwrap().request {
        Some(Request::Ack(ack)) => ack,
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_a_small_catalog_is_preloaded() {
    let shelf = Shelf::new();
    let origins = indexed(&shelf, 3);
    let (mut reception, databases) = on_demand(&shelf, Loading { preload: 2, ..Loading::up_to(9) });
    reception.take(&catalog(&origins)).unwrap();
    assert!(reception.is_preloaded());
    assert_eq!(read_roots(&mut reception), 0);
    assert_eq!(databases.get("db1").err().unwrap().code(), Code::NotReady);
    let listed = databases.describe_all(|_| true).unwrap();
    assert_eq!(listed.iter().map(|info| info.t).collect::<Vec<_>>(), [1; 3]);

    reception.take(&catalog(&origins[..2])).unwrap();
    assert!(!reception.is_preloaded());
    assert_eq!(read_roots(&mut reception), 2);
    assert_eq!(loaded(&databases), ["db1", "db2"]);
}

#[test]
fn the_least_recently_used_idle_database_is_evicted() {
    let shelf = Shelf::new();
    let (mut reception, databases) = on_demand(&shelf, Loading::up_to(3));
    let origins = indexed(&shelf, 4);
    reception.take(&catalog(&origins)).unwrap();
    load(&mut reception, "db1");
    let _subscription = databases.get("db1").unwrap();
    load(&mut reception, "db2");
    load(&mut reception, "db3");
    let _cursor = databases.get("db3").unwrap().db();
    reception.take(&heartbeat(Vec::new())).unwrap();
    databases.get("db2").unwrap();
    load(&mut reception, "db4");
    assert_eq!(loaded(&databases), ["db1", "db2", "db4"]);
    let ack = acknowledgement(&mut reception);
    assert_eq!(ack.unloaded, [origins[2].position().incarnation]);
    assert_eq!(ack.leases.len(), 1, "the cursor still reads its root");
}

#[test]
fn a_reloaded_database_is_hidden_until_it_has_what_was_served_or_acknowledged() {
    let shelf = Shelf::new();
    let (mut reception, databases) = on_demand(&shelf, Loading::up_to(1));
    let mut origins = indexed(&shelf, 2);
    reception.take(&catalog(&origins)).unwrap();
    load(&mut reception, "db1");
    let (second, third) = (origins[0].commit(), origins[0].commit());
    reception.take(&frames(vec![second.clone()])).unwrap();
    assert!(!databases.require_on_load(&second.incarnation, 2), "it is loaded");
    let reload = |reception: &mut Reception, replayed: &[v1::Frame]| {
        load(reception, "db1");
        for frame in replayed {
            assert_eq!(databases.get("db1").err().unwrap().code(), Code::NotReady);
            reception.take(&frames(vec![frame.clone()])).unwrap();
        }
        databases.get("db1").unwrap().basis()
    };
    load(&mut reception, "db2");
    assert_eq!(reload(&mut reception, std::slice::from_ref(&second)), 2);
    load(&mut reception, "db2");
    assert!(databases.require_on_load(&third.incarnation, 3));
    assert_eq!(reload(&mut reception, &[second, third]), 3);
}

#[test]
fn only_a_confirmed_transactor_can_take_back_what_the_peer_knows() {
    let shelf = Shelf::new();
    let (mut reception, databases) = on_demand(&shelf, Loading::up_to(1));
    reception.take(&catalog(&indexed(&shelf, 1))).unwrap();
    reception.is_confirmed = Some(false);
    assert!(reception.check_snapshot(&v1::CatalogUpdate { snapshot: true, ..Default::default() }).is_err());
    reception.take(&catalog(&[Origin::new(1)])).unwrap();
    assert_eq!(databases.describe("db1").unwrap().t, 1);
    reception.is_confirmed = Some(true);
    reception.take(&catalog(&[Origin::new(1)])).unwrap();
    load(&mut reception, "db1");
    assert_eq!(databases.get("db1").unwrap().basis(), 0, "the cluster has another history");
}

#[test]
fn frames_are_applied_during_a_slow_read_and_superseded_roots_are_skipped() {
    let shelf = Shelf::new();
    let (mut reception, databases) = peer(&shelf);
    let mut origins = [Origin::new(1)];
    reception.take(&catalog(&origins)).unwrap();
    let mut index = |reception: &mut Reception| {
        reception.take(&frames(vec![origins[0].commit()])).unwrap();
        reception.take(&published(vec![origins[0].publish(&shelf)])).unwrap();
    };
    index(&mut reception);
    let slow = reception.start_read().unwrap().run();
    (0..3).for_each(|_| index(&mut reception));
    assert_eq!(databases.get("db1").unwrap().basis(), 4);
    assert!(reception.start_read().is_none());
    reception.finish_read(slow);
    assert_eq!(read_roots(&mut reception), 1);
    assert_eq!(databases.get("db1").unwrap().db().base().unwrap().t().0, 4);
}

#[test]
fn a_disk_cache_is_tidied_once_for_each_root_of_an_unloaded_database() {
    let shelf = Shelf::new();
    let (mut reception, databases) = on_demand(&shelf, Loading { has_disk_cache: true, ..Loading::up_to(1) });
    let mut origins = [Origin::new(1)];
    reception.take(&catalog(&origins)).unwrap();
    origins[0].commit();
    let root = origins[0].publish(&shelf);
    reception.take(&published(vec![root.clone()])).unwrap();
    let read = reception.start_read().unwrap();
    assert!(read.tidies);
    reception.finish_read(read.run());
    reception.take(&published(vec![root])).unwrap();
    assert_eq!(read_roots(&mut reception), 0);
    assert!(loaded(&databases).is_empty());
    reception.load(Incarnation(1), Lane::Urgent);
    assert!(!reception.start_read().unwrap().tidies, "a load does not scan the cache again");
}

#[test]
fn idle_databases_are_acknowledged_to_each_transactor() {
    let shelf = Shelf::new();
    let (mut reception, _) = peer(&shelf);
    let origins = [Origin::new(1), Origin::new(2)];
    for _ in 0..2 {
        reception.begin();
        reception.take(&catalog(&origins)).unwrap();
        reception.take(&heartbeat(origins.iter().map(Origin::position).collect())).unwrap();
        reception.take(&heartbeat(Vec::new())).unwrap();
        assert_eq!(acknowledgement(&mut reception).applied.len(), 2);
    }
}

#[test]
fn a_snapshot_keeps_only_the_floors_of_writes_that_it_need_not_include() {
    for is_concurrent in [true, false] {
        let shelf = Shelf::new();
        let (mut reception, databases) = on_demand(&shelf, Loading::up_to(1));
        let origins = indexed(&shelf, 1);
        reception.take(&catalog(&origins)).unwrap();
        reception.begin();
        assert!(databases.require_on_load(&origins[0].position().incarnation, 2));
        if !is_concurrent {
            reception.begin();
        }
        reception.is_confirmed = Some(true);
        reception.take(&catalog(&origins)).unwrap();
        load(&mut reception, "db1");
        assert_eq!(databases.get("db1").is_err(), is_concurrent);
    }
}

#[test]
fn novelty_stops_growing_while_a_root_cannot_be_read() {
    let shelf = Shelf::new();
    let (mut reception, databases) =
        on_demand(&shelf, Loading { preload: 2, max_backlog_bytes: 1, ..Loading::up_to(2) });
    let mut origins = [Origin::new(1), Origin::new(2)];
    reception.take(&catalog(&origins)).unwrap();
    reception.take(&frames(vec![origins[0].commit()])).unwrap();
    shelf.reachable.store(false, Ordering::Relaxed);
    reception.take(&published(vec![origins[0].publish(&shelf)])).unwrap();
    read_roots(&mut reception);
    reception.take(&frames(vec![origins[0].commit()])).unwrap();
    let third = origins[0].commit();
    reception.take(&frames(vec![third.clone(), origins[1].commit()])).unwrap();
    let bases = || ["db1", "db2"].map(|name| databases.get(name).unwrap().basis());
    assert_eq!(bases(), [2, 1]);
    for _ in 0..MAX_STALLED_HEARTBEATS {
        reception.take(&heartbeat(Vec::new())).unwrap();
    }
    assert!(reception.trouble().unwrap().contains("memory limit"));
    resumed(&mut reception);

    shelf.reachable.store(true, Ordering::Relaxed);
    read_roots(&mut reception);
    assert_eq!(resumed(&mut reception), [2]);
    assert_eq!(reception.reads.backlog_bytes(), 0);
    reception.take(&frames(vec![third])).unwrap();
    assert_eq!(bases(), [3, 1]);
    assert_eq!(reception.trouble(), None);
}

#[test]
fn the_catalog_is_listed_although_the_last_preload_is_evicted() {
    let shelf = Shelf::new();
    let (mut reception, databases) = on_demand(&shelf, Loading { preload: 1, ..Loading::up_to(1) });
    let mut origins = indexed(&shelf, 1);
    reception.take(&catalog(&origins)).unwrap();
    let _waiter = databases.demand.request("db2");
    origins.push(Origin::new(2));
    reception.take(&catalog(&origins)).unwrap();
    read_roots(&mut reception);
    assert_eq!(loaded(&databases), ["db2"]);
    assert_eq!(databases.describe_all(|_| true).unwrap().len(), 2);
}

#[test]
fn a_deleted_database_is_reported_as_unloaded() {
    let (mut reception, _) = peer(&Shelf::new());
    let origins = [Origin::new(1)];
    reception.take(&catalog(&origins)).unwrap();
    reception.take(&catalog(&[])).unwrap();
    assert_eq!(acknowledgement(&mut reception).unloaded, [origins[0].position().incarnation]);
}
