package annals

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

var epoch = time.Unix(1_000_000, 0)

func after(millis int) time.Time { return epoch.Add(time.Duration(millis) * time.Millisecond) }

// routerOf returns a router with an endpoint for each server, in a cluster of that size.
func routerOf(size int, servers ...string) *router {
	r := newRouter(mapCells(servers, func(server string) *endpoint { return &endpoint{address: server + ":7071"} }))
	for at, route := range r.routes {
		route.health = serverHealth{server: servers[at], servers: size}
	}
	r.trials.hasNames = true
	return &r
}

// spread starts calls that get no response, and counts them by route.
func spread(r *router, model ticket, count int, now time.Time) []int {
	counts := make([]int, len(r.routes))
	for range count {
		t := model
		r.enter(&t, now)
		counts[slices.Index(r.routes, t.route)]++
	}
	return counts
}

// readInTurn makes one read after the other, and counts them by route.
func readInTurn(r *router, count int, now time.Time, latenciesMs ...int) []int {
	counts := make([]int, len(r.routes))
	for range count {
		t := ticket{isRead: true}
		r.enter(&t, now)
		at := slices.Index(r.routes, t.route)
		t.answer(now.Add(time.Duration(latenciesMs[at]) * time.Millisecond))
		counts[at]++
	}
	return counts
}

func TestRoutesOfSimilarSpeedTakeTurns(t *testing.T) {
	same(t, "reads", readInTurn(routerOf(3, "a", "b", "c"), 30, epoch, 10, 20, 30), []int{10, 10, 10})
}

func TestASlowRouteGetsOnlyTrialReadsAndOverflow(t *testing.T) {
	r := routerOf(2, "a", "b")
	same(t, "until it is known", readInTurn(r, 20, epoch, 10, 100), []int{16, 4})
	same(t, "meanwhile", readInTurn(r, 20, after(2000), 10, 100), []int{20, 0})
	same(t, "later", readInTurn(r, 20, after(3200), 10, 100), []int{19, 1})
	same(t, "concurrent", spread(r, ticket{}, 10, after(3400)), []int{8, 2})
}

func TestOneFastRouteMakesOnlyMuchSlowerOnesSlow(t *testing.T) {
	for latency, expected := range map[int][]int{50: {2, 2, 2}, 100: {6, 0, 0}} {
		r := routerOf(3, "a", "b", "c")
		readInTurn(r, 12, epoch, 10, latency, latency)
		same(t, "reads", readInTurn(r, 6, after(2000), 10, latency, latency), expected)
	}
}

func TestOneLongReadDoesNotMakeARouteSlow(t *testing.T) {
	r := routerOf(2, "a", "b")
	readInTurn(r, 8, epoch, 10, 10)
	readInTurn(r, 2, epoch, 10, 2000)
	same(t, "reads", readInTurn(r, 10, after(2000), 10, 10), []int{5, 5})
}

func TestLongStreamsAreBalancedSeparately(t *testing.T) {
	r := routerOf(3, "a", "b", "c")
	r.routes[0].streams, r.routes[1].waiting = 4, 4
	same(t, "streams", spread(r, ticket{isLong: true}, 8, epoch), []int{0, 4, 4})
	same(t, "calls", spread(r, ticket{}, 8, epoch), []int{4, 0, 4})
}

func TestStreamsThatFailTogetherSpreadOverTheOtherRoutes(t *testing.T) {
	r := routerOf(4, "a", "b", "c", "d")
	for range 9 {
		stream := ticket{isLong: true, route: r.routes[0]}
		r.enter(&stream, epoch)
		r.moveOn(&stream, true, epoch)
	}
	same(t, "streams", mapCells(r.routes, func(r *route) int { return r.streams }), cells[int]{0, 3, 3, 3})
}

func TestARoundTriesTheWorstRoutesLastAndSilentOnesOnlyIfAllAre(t *testing.T) {
	r, call := routerOf(4, "good", "failed", "unready", "silent"), ticket{}
	r.routes[1].failedAt, r.routes[2].health.isUnready, r.routes[3].isSilent = epoch, true, true
	r.enter(&call, epoch)
	for _, server := range []string{"good", "failed", "unready"} {
		same(t, "server", call.route.health.server, server)
		same(t, "a new round", r.moveOn(&call, true, epoch), server == "unready")
	}
	call.leave()
	for _, route := range r.routes {
		route.isSilent, route.health.isUnready = true, false
	}
	same(t, "calls", spread(r, ticket{}, 4, after(2000)), []int{1, 1, 1, 1})
}

func TestAResultStaysOnItsRoute(t *testing.T) {
	r, read := routerOf(2, "a", "b"), ticket{isRead: true}
	r.enter(&read, epoch)
	first := read.route
	read.answer(epoch)
	first.waiting = 5
	r.enter(&read, epoch)
	same(t, "the same route", read.route == first, true)
}

func TestTheScoreIsThatOfTheOtherLibraries(t *testing.T) {
	same(t, "score", score("a1", "shop"), uint64(0xcaebf4db1cb050d4))
}

func TestAnAddedServerTakesOnlyItsOwnDatabases(t *testing.T) {
	three, four, moved := routerOf(3, "a", "b", "c"), routerOf(4, "d", "c", "b", "a"), 0
	for n := range 400 {
		name := fmt.Sprint("tenant-", n)
		if server := homeOf(name, four.routes).health.server; server == "d" {
			moved++
		} else {
			same(t, name, server, homeOf(name, three.routes).health.server)
		}
	}
	same(t, "about a quarter", moved > 70 && moved < 130, true)
}

func TestABusyDatabaseOverflowsToItsNextChoice(t *testing.T) {
	r := routerOf(4, "a", "b", "c", "d")
	r.byDatabase = true
	same(t, "other calls", spread(r, ticket{database: "shop"}, 4, epoch), []int{1, 1, 1, 1})
	counts := spread(r, ticket{isRead: true, database: "shop"}, 10, epoch)
	same(t, "reads", slices.Sorted(slices.Values(counts)), []int{0, 0, 2, 8})
}

func TestAMovedStreamIsNoFailureOfItsRoute(t *testing.T) {
	for _, isLong := range []bool{true, false} {
		p := &pool{router: *routerOf(2, "a", "b")}
		first := p.router.routes[0]
		call := ticket{isLong: isLong, route: first}
		p.moveOn(&call, &Error{Code: Draining, Details: map[string]string{"reconnect": "true"}})
		same(t, "unharmed and left", []bool{first.failedAt.IsZero(), call.route != first}, []bool{isLong, true})
	}
}
