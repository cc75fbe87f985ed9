//! Which connection is closed at each limit.

use super::*;
use crate::server::limits::Limits;

fn registry(connections: usize, handshakes: usize) -> Arc<Registry> {
    Registry::new(Capacity { connections, handshakes, buffer_bytes: 1000 }, Arc::default())
}

fn accept(registry: &Arc<Registry>, host: u8) -> Slot {
    // The tests keep closed slots, which a server would have dropped.
    registry.descriptors.add_permits(1);
    registry.admit([127, 0, 0, host].into(), registry.descriptors.clone().try_acquire_owned().unwrap())
}

/// An established connection of the client `name`, or an anonymous one if that is empty.
fn connect(registry: &Arc<Registry>, name: &str) -> (Slot, Option<Arc<Usage>>) {
    let principal = Principal::new("dev", &[format!("annals://dev/client/{name}?roles=reader")], &[]);
    let slot = accept(registry, 1);
    // Distinct times of last use.
    std::thread::sleep(Duration::from_micros(2));
    let usage = slot.establish((!name.is_empty()).then_some(&principal));
    (slot, usage)
}

fn busy(registry: &Arc<Registry>, name: &str, bytes: usize) -> Slot {
    let (slot, usage) = connect(registry, name);
    usage.unwrap().charge(bytes);
    slot
}

fn closed<const N: usize>(slots: [&Slot; N]) -> [bool; N] {
    slots.map(|slot| slot.closed.is_cancelled())
}

#[test]
fn descriptors_are_kept_for_the_process() {
    let capacity = |open_files| {
        let capacity = Capacity::new(&Limits::clients(), 0, open_files);
        (capacity.connections, capacity.handshakes, capacity.descriptors())
    };
    assert_eq!(capacity(usize::MAX), (10_000, 256, 10_264));
    assert_eq!(capacity(1024), (570, 190, 768));
    assert_eq!(capacity(256), (90, 30, 128));
    assert_eq!(capacity(64), (1, 1, 10));
}

#[test]
fn unfinished_connections_displace_only_those_of_the_address_with_the_most() {
    let registry = registry(1, 3);
    let (idle, _) = connect(&registry, "ann");
    let slots = [2, 3, 3, 3].map(|host| accept(&registry, host));
    assert_eq!(closed(slots.each_ref()), [false, true, false, false]);
    assert_eq!((closed([&idle]), registry.connections()), ([false], 4));
    assert!(slots[1].establish(None).is_none());
    drop((slots, idle));
    let table = registry.table();
    assert_eq!((table.len(), table.unfinished.len(), table.accounts.len()), (0, 0, 0));
}

#[test]
fn the_principal_with_the_most_loses_idle_connections_and_then_busy_ones() {
    let registry = registry(4, 1);
    let ann = [busy(&registry, "ann", 1), busy(&registry, "ann", 1), busy(&registry, "ann", 1)];
    let (idle, _) = connect(&registry, "ann");
    let first = busy(&registry, "bob", 1);
    assert_eq!(closed([&ann[0], &idle]), [false, true]);
    assert!(connect(&registry, "ann").1.is_none(), "her own calls are not interrupted");
    let second = busy(&registry, "bob", 1);
    assert_eq!(closed(ann.each_ref()), [true, false, false]);
    assert!(connect(&registry, "bob").1.is_none(), "he has his share");
    assert_eq!(closed([&ann[1], &ann[2], &first, &second]), [false; 4]);
}

#[test]
fn anonymous_clients_always_get_in_and_then_displace_each_other() {
    let registry = registry(3, 1);
    let named = ["ann", "bob", "cy"].map(|name| busy(&registry, name, 1));
    let anonymous = [(); 3].map(|()| busy(&registry, "", 1));
    assert_eq!(closed(named.each_ref()), [true, false, false]);
    assert_eq!(closed(anonymous.each_ref()), [true, true, false]);
}

#[test]
fn a_lack_of_descriptors_closes_only_idle_connections() {
    let registry = registry(9, 1);
    let (working, (idle, _)) = (busy(&registry, "ann", 1), connect(&registry, "ann"));
    (0..2).for_each(|_| registry.free_descriptor());
    assert_eq!(closed([&working, &idle]), [false, true]);
}

#[test]
fn the_principal_with_the_most_buffers_loses_its_largest_connection() {
    let registry = registry(9, 1);
    let ann = [busy(&registry, "ann", 250), busy(&registry, "ann", 300)];
    let (bob, usage) = connect(&registry, "bob");
    let usage = usage.unwrap();
    assert!(usage.has_room(450) && !usage.has_room(451));
    usage.charge(400);
    assert_eq!(closed([&ann[0], &ann[1], &bob]), [false; 3]);
    // The second charge finds the closed connection's buffers not yet released.
    (0..2).for_each(|_| usage.charge(60));
    assert_eq!(closed([&ann[0], &ann[1], &bob]), [false, true, false]);
}

#[test]
fn a_connection_that_authenticates_later_is_like_one_with_a_certificate() {
    let registry = registry(3, 1);
    let (bearer, usage) = connect(&registry, "");
    let usage = usage.unwrap();
    usage.charge(100);
    usage.authenticated(&Principal::new("dev", &["annals://dev/client/nobody".to_owned()], &[]));
    assert!(!usage.is_named(), "a principal without a role stays anonymous");
    usage.authenticated(&Principal::new("dev", &["annals://dev/client/ann?roles=reader".to_owned()], &[]));
    usage.charge(30);
    let anonymous = [(); 3].map(|()| busy(&registry, "", 1));
    assert_eq!(closed([&bearer, &anonymous[0]]), [false, true]);
    usage.release(110);
    assert_eq!(usage.account().buffered.load(Relaxed), 20);
    drop((bearer, anonymous));
    assert_eq!(registry.table().accounts.len(), 0);
}
