"""The choice of a route and the search for more servers, with fake time."""

import itertools
from collections import Counter
from collections.abc import Iterable

import pytest

from annalsdb._discovery import Discovery, ProbeResponse, ServerChanges
from annalsdb._routes import Endpoint, Route, RoutedCall, Routes, score


def listed(count: int, by_database: bool = False) -> Routes:
    return Routes([Endpoint(f"s{n}:1") for n in range(count)], by_database)


def read(routes: Routes, now: float = 0, database: str = "db") -> Route:
    """Returns the route of a read that ends before the next one starts."""
    route = routes.assign(call := RoutedCall(database), now)
    call.release()
    return route


def test_equal_routes_take_turns_and_share_the_waiting_calls() -> None:
    routes = listed(3)
    assert [{read(routes) for _ in range(3)} for _ in range(2)] == [set(routes.all)] * 2
    routes.all[0].waiting.update(RoutedCall() for _ in range(3))
    for _ in range(9):
        routes.assign(RoutedCall(), 0)
    assert [len(route.waiting) for route in routes.all] == [4, 4, 4]


def test_a_slow_route_is_avoided_until_its_latency_expires_and_one_long_read_is_ignored() -> None:
    routes = listed(3)
    for route, latencies in zip(routes.all, ([0.01] * 4, [0.03, 9, 9, 9], [0.2] * 4), strict=True):
        for latency in latencies:
            assert not route.latency_expires_at
            route.record_read(latency, 0)
    assert {read(routes, 2.9) for _ in range(9)} == set(routes.all[:2])
    assert read(routes, 3) is routes.all[2]
    for _ in range(18):
        routes.assign(RoutedCall(), 1)
    assert [len(route.waiting) for route in routes.all] == [8, 8, 2]


@pytest.mark.parametrize(("latency", "used"), [(0.05, 3), (0.1, 1)])
def test_one_fast_route_makes_only_much_slower_ones_slow(latency: float, used: int) -> None:
    routes = listed(3)
    for _ in range(4):
        for route, each in zip(routes.all, (0.01, latency, latency), strict=True):
            route.record_read(each, 0)
    assert {read(routes, 1) for _ in range(6)} == set(routes.all[:used])


def test_later_chunks_stay_on_their_route_and_neither_wait_nor_count_as_reads() -> None:
    routes, call = listed(2), RoutedCall("db")
    route = routes.assign(call, 0)
    for _ in range(5):
        call.responded(1)
        call.release()
        assert routes.assign(call, 1) is route and not route.waiting
    assert not route.latency_expires_at


def test_streams_are_spread_by_their_own_number() -> None:
    routes = listed(3)
    routes.all[0].waiting.add(RoutedCall())
    for _ in range(6):
        routes.assign(RoutedCall(is_stream=True), 0)
    assert [(len(route.streams), len(route.waiting)) for route in routes.all] == [(2, 1), (2, 0), (2, 0)]


def test_a_round_tries_the_best_routes_first_and_no_silent_one() -> None:
    routes, call = listed(4), RoutedCall()
    silent, unready, resting, good = routes.all
    silent.health.is_silent = unready.is_unready = True
    resting.rest(0, is_lost=False)
    attempts = [(routes.assign(call, 1), routes.fail_over(call, 0, 1) > 0) for _ in range(6)]
    assert attempts == [(good, False), (resting, False), (unready, True)] * 2
    assert call.rounds == 2 and not any(route.waiting for route in routes.all)
    assert {read(routes, 5) for _ in range(4)} == {resting, good}


def test_a_call_waits_as_long_as_the_servers_have_requested() -> None:
    routes, call = listed(2), RoutedCall()
    routes.assign(call, 0)
    assert routes.fail_over(call, 10, 0) == 0
    sooner = routes.assign(call, 0)
    assert 2 <= (pause := routes.fail_over(call, 2, 0)) <= 3
    assert routes.assign(call, pause) is sooner


def test_an_added_server_takes_only_its_own_databases() -> None:
    assert score("a1", "shop") == 0xCAEBF4DB1CB050D4
    before, after = (
        [read(routes, 0, f"db{n}").endpoint.address for n in range(400)]
        for routes in (listed(3, True), listed(4, True))
    )
    assert all(new in (old, "s3:1") for old, new in zip(before, after, strict=True))
    assert min(Counter(after).values()) > 70


def test_a_database_with_many_reads_overflows_to_its_next_choice() -> None:
    routes = listed(4, by_database=True)
    for route, server in zip(routes.all, "abcd", strict=True):
        route.lead_to(server)
    first, second, *_ = sorted("abcd", key=lambda server: -score(server, "db"))
    assert [routes.assign(RoutedCall("db"), 0).server for _ in range(8)] == [first] * 7 + [second]


class Simulation:
    """A client of one endpoint whose new connections reach `backends` in turn. `None` does not respond."""

    def __init__(self, backends: Iterable[str | None], servers: int | None, by_database: bool = False) -> None:
        self.routes, self.now, self.trials = listed(1, by_database), 0.0, 0
        self.discovery, self.servers = Discovery(self.routes), servers
        self._backends = itertools.cycle(backends)
        self.discovery.record(self.routes.all[0], ProbeResponse(next(self._backends), servers), 0)

    def run(self, seconds: float, calls_per_check: int = 2) -> str:
        """Returns the servers of the routes."""
        for _ in range(round(seconds * 10)):
            self.now, previous = self.now + 0.1, self.discovery.trial
            for _ in range(calls_per_check):
                self.discovery.count(RoutedCall(), self.now)
            self.discovery.check(self.now)
            if (trial := self.discovery.trial) and trial is not previous:
                self.trials += 1
                if server := next(self._backends):
                    self.discovery.record(trial, ProbeResponse(server, self.servers), self.now)
        return "".join(route.server or "?" for route in self.routes.all)


def test_only_a_busy_client_has_a_route_to_each_server() -> None:
    client = Simulation(["a", "a", "b", None, "b", "c"], 3)
    assert (client.run(0.9, 1), client.run(5, 0), client.trials) == ("a", "a", 0)
    assert (client.run(20), client.trials) == ("abc", 5)
    assert (client.run(30, 0), client.discovery.is_settled()) == ("abc", False)
    assert (client.run(1, 0), client.discovery.is_settled()) == ("a", True)


def test_two_waiting_calls_or_one_with_routing_by_database_make_a_client_busy() -> None:
    waiting, routed = Simulation("ab", 2), Simulation("ab", 2, by_database=True)
    for expected in ("a", "ab"):
        waiting.routes.assign(RoutedCall(), waiting.now)
        assert waiting.run(1, 0) == expected
    assert [routed.run(0.1, 1), routed.run(59, 0), routed.run(2, 0)] == ["a", "ab", "a"]


def test_trials_slow_down_until_the_number_of_servers_changes() -> None:
    client = Simulation("a", 2)
    client.run(2500)
    client.trials = 0
    client.run(100)
    assert 9 <= client.trials <= 10
    client.servers, client.trials = 3, 0
    client.discovery.record(client.routes.all[0], ProbeResponse("a", 3), client.now)
    client.run(1)
    assert client.trials >= 4


def test_there_are_no_trials_with_an_unnamed_server_or_with_32_routes() -> None:
    old, large = Simulation([None], None), Simulation([f"{n}," for n in range(40)], None)
    assert (old.run(9), old.trials) == ("?", 0)
    assert (large.run(9).count(","), large.trials) == (32, 31)


@pytest.mark.parametrize("response", [None, ProbeResponse("b", None, is_unready=True), ProbeResponse("a", 2)])
def test_an_additional_route_that_is_lost_unready_or_redundant_is_replaced(response: ProbeResponse | None) -> None:
    client = Simulation("abc", 2)
    assert client.run(2) == "ab"
    client.discovery.record(client.routes.all[1], response, client.now)
    assert client.run(1) == "ac"


def test_a_route_that_has_failed_is_used_again_once_it_leads_to_another_server() -> None:
    (route,) = listed(1).all
    route.lead_to("a")
    route.rest(0, is_lost=True)
    for server, is_usable in (("a", False), ("b", True)):
        route.lead_to(server)
        assert route.reaches_server(1) == (route.health.resting_until <= 1) == is_usable


def test_a_balancer_of_requests_gets_no_additional_routes_for_a_minute() -> None:
    client, changes = Simulation("ab", 2), ServerChanges()
    (endpoint,) = client.routes.endpoints
    assert [changes.record(server, endpoint, now) for server, now in (("a", 0), ("b", 1), ("a", 7))] == [
        False,
        True,
        True,
    ]
    assert client.run(8) == "ab"
    assert not changes.record("b", endpoint, 8)
    assert client.run(30) == "a"
    changes.record("a", endpoint, 38)
    assert [client.run(59), client.run(2)] == ["a", "ab"]


def test_there_are_no_trials_while_all_routes_are_silent() -> None:
    client = Simulation("ab", 2)
    client.routes.all[0].health.is_silent = True
    assert (client.run(5), client.trials) == ("a", 0)
