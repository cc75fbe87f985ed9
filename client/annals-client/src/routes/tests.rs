//! The choice and the discovery of routes, with simulated time.

use super::*;

const MS: Duration = Duration::from_millis(1);
const READ: Purpose = Purpose::Read(None);

/// They take turns in the order of their endpoints.
fn routes(endpoints: usize, policy: Policy) -> (Routes, Instant) {
    let (names, now) = (Vec::from_iter((0..endpoints).map(|at| format!("peer-{at}:4400"))), Instant::now());
    let mut routes = Routes { policy, ..Routes::new(&names, now) };
    routes.all.iter_mut().for_each(|route| route.turn = 0);
    (routes, now)
}

/// The endpoints of `N` calls, one after the other.
fn choices<const N: usize>(routes: &mut Routes, now: Instant) -> [usize; N] {
    [(); N].map(|()| routes.choose(&READ, &[], now).0.endpoint)
}

fn sighting(server: usize, servers: usize) -> Sighting {
    Sighting { server: Some(format!("server {server}")), servers: Some(servers), is_ready: true }
}

/// Keeps the client busy for `seconds`, behind a balancer that chooses with `pick`. Returns the number of trials.
fn search(routes: &mut Routes, now: &mut Instant, seconds: u32, mut pick: impl FnMut() -> Sighting) -> usize {
    let mut trials = 0;
    for _ in 0..10 * seconds {
        *now += 100 * MS;
        (0..BUSY_CALLS).for_each(|_| routes.start_call(*now));
        if let Some(trial) = routes.maintain(*now) {
            routes.record(trial, pick(), *now);
            trials += 1;
        }
    }
    trials
}

#[test]
fn a_failed_route_gets_one_call_per_interval_until_it_responds() {
    let (mut routes, now) = routes(3, Policy::Always);
    assert_eq!(choices(&mut routes, now), [0, 1, 2, 0, 1]);
    routes.failed(RouteId::listed(1), now);
    assert_eq!(choices(&mut routes, now), [2, 0, 2, 0, 2]);
    assert_eq!(choices(&mut routes, now + RETRY_INTERVAL), [1, 0, 2, 0, 2]);
    routes.succeeded(RouteId::listed(1), None, now);
    assert_eq!(choices(&mut routes, now + RETRY_INTERVAL), [1, 0, 2, 1, 0]);
}

#[test]
fn a_client_stays_with_one_server_until_it_is_busy() {
    for (policy, when_busy) in [(Policy::WhenBusy, [0, 1, 2]), (Policy::Failover, [1, 1, 1])] {
        let (mut routes, now) = routes(3, policy);
        assert_eq!(choices(&mut routes, now), [0, 0]);
        routes.failed(RouteId::listed(0), now);
        let later = now + RETRY_INTERVAL;
        assert_eq!(choices(&mut routes, later), [1, 1]);
        (0..BUSY_CALLS).for_each(|_| routes.start_call(later));
        let mut endpoints = choices(&mut routes, later);
        endpoints.sort_unstable();
        assert_eq!(endpoints, when_busy);
    }
}

#[test]
fn each_busy_client_has_its_own_order_of_servers() {
    let order = |_| {
        let (names, now) = (["a:1", "b:1", "c:1"].map(String::from), Instant::now());
        let mut routes = Routes { policy: Policy::WhenBusy, ..Routes::new(&names, now) };
        (0..BUSY_CALLS).for_each(|_| routes.start_call(now));
        choices::<3>(&mut routes, now)
    };
    assert_eq!(std::collections::BTreeSet::from_iter((0..256).map(order)).len(), 6);
}

#[test]
fn calls_avoid_a_route_that_is_slow_or_unready() {
    let (mut routes, now) = routes(3, Policy::Always);
    for (endpoint, latencies) in
        [[10, 10, 10, 10], [100, 100, 100, 100], [12, 5000, 25, 20]].into_iter().enumerate()
    {
        latencies.into_iter().for_each(|ms| routes.succeeded(RouteId::listed(endpoint), Some(ms * MS), now));
    }
    assert_eq!(choices(&mut routes, now), [0, 2, 0, 2]);
    let calls = [(); 18].map(|()| routes.choose(&READ, &[], now));
    assert_eq!(routes.all.iter().map(Route::waiting).collect::<Vec<_>>(), [8, 2, 8]);
    drop(calls);
    let later = now + SAMPLE_LIFETIME;
    assert!(choices::<3>(&mut routes, later).contains(&1));
    routes.record(RouteId::listed(0), Sighting { is_ready: false, ..sighting(0, 3) }, later);
    assert!(!choices::<6>(&mut routes, later).contains(&0));
}

#[test]
fn one_fast_route_makes_only_much_slower_ones_slow() {
    for (slower, expected) in [(50, [0, 1, 2]), (100, [0, 0, 0])] {
        let (mut routes, now) = routes(3, Policy::Always);
        for (endpoint, ms) in [10, slower, slower].into_iter().enumerate() {
            (0..SAMPLES).for_each(|_| routes.succeeded(RouteId::listed(endpoint), Some(ms * MS), now));
        }
        assert_eq!(choices(&mut routes, now), expected);
    }
}

#[test]
fn the_streams_of_a_failed_server_spread_over_the_others() {
    let (mut routes, now) = routes(4, Policy::WhenBusy);
    let _streams = [(); 9].map(|()| {
        let (id, _) = routes.choose(&Purpose::Stream, &[RouteId::listed(0)], now);
        routes.claim_stream(id)
    });
    assert_eq!(
        routes.all.iter().map(|it| Arc::strong_count(&it.streams) - 1).collect::<Vec<_>>(),
        [0, 3, 3, 3]
    );
}

#[test]
fn a_busy_client_finds_every_server_behind_a_balancer_and_then_stops() {
    for seed in annals_seeds::seeds(0..50) {
        let ((mut routes, mut now), mut random) =
            (routes(1, Policy::WhenBusy), fastrand::Rng::with_seed(seed));
        routes.record(RouteId::listed(0), sighting(0, 8), now);
        assert_eq!(routes.maintain(now), None);
        search(&mut routes, &mut now, 600, || sighting(random.usize(..8), 8));
        assert_eq!(routes.len(), 8, "seed {seed}");
        assert_eq!(search(&mut routes, &mut now, 10, || sighting(0, 8)), 0, "seed {seed}");
        routes.maintain(now + SPREAD_PERIOD);
        assert_eq!(routes.ids(), [RouteId::listed(0)]);
    }
}

#[test]
fn trials_become_rare_if_they_find_nothing_and_stop_behind_a_balancer_of_requests() {
    let (mut routes, mut now) = routes(1, Policy::WhenBusy);
    assert_eq!(search(&mut routes, &mut now, 10, || sighting(0, 2)), 0, "the server has no name");
    routes.record(RouteId::listed(0), sighting(0, 2), now);
    search(&mut routes, &mut now, 2400, || sighting(0, 2));
    assert_eq!(search(&mut routes, &mut now, 100, || sighting(0, 2)), 10);
    search(&mut routes, &mut now, 11, || sighting(1, 2));
    assert_eq!(routes.len(), 2);
    routes.record_balancer(0, now);
    assert_eq!((search(&mut routes, &mut now, 50, || sighting(1, 2)), routes.len()), (0, 1));
}

#[test]
fn a_database_keeps_its_server_until_that_has_far_more_calls_than_the_others() {
    assert_eq!(score("a1", "shop"), 0xcaeb_f4db_1cb0_50d4);
    let servers_of = |endpoints| {
        let (mut routes, now) = routes(endpoints, Policy::ByDatabase);
        let server = |n| routes.choose(&Purpose::Read(Some(format!("tenant-{n}"))), &[], now).0.endpoint;
        Vec::from_iter((0..1000).map(server))
    };
    let (before, after) = (servers_of(4), servers_of(5));
    assert!(before.iter().zip(&after).all(|(old, new)| old == new || *new == 4));
    assert!((0..5).all(|at| (150..250).contains(&after.iter().filter(|it| **it == at).count())));

    let (mut routes, now) = routes(4, Policy::ByDatabase);
    let _calls = [(); 16].map(|()| routes.choose(&Purpose::Read(Some("shop".into())), &[], now));
    let mut waiting = Vec::from_iter(routes.all.iter().map(Route::waiting));
    waiting.sort_unstable();
    assert_eq!(waiting, [0, 0, 6, 10]);
}
