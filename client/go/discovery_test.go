package annals

import (
	"fmt"
	"testing"
	"time"
)

func busyRouter(size int, servers ...string) *router {
	r := routerOf(size, servers...)
	r.activity.extend(epoch.Add(time.Hour))
	r.review(epoch)
	return r
}

// try runs a trial that reaches the server, and returns false if none is due.
func try(r *router, server string, now time.Time) bool {
	trial := r.startTrial(now)
	if trial != nil {
		trial.health.server = server
		r.endTrial(now)
	}
	return trial != nil
}

func serversOf(r *router) []string {
	return mapCells(r.routes, func(r *route) string { return r.health.server })
}

func TestWhenAClientIsBusy(t *testing.T) {
	r := routerOf(1, "a")
	readInTurn(r, 9, epoch, 1)
	same(t, "after nine calls", r.isBusy(after(500)), false)
	readInTurn(r, 1, after(500), 1)
	same(t, "after ten", []bool{r.isBusy(after(900)), r.isBusy(after(1100))}, []bool{true, false})
	for _, isBusy := range []bool{false, true} {
		spread(r, ticket{}, 1, after(5000))
		spread(r, ticket{isLong: true}, 2, after(5000))
		r.review(after(5000))
		same(t, "with waiting calls", r.isBusy(after(5000)), isBusy)
	}
	r.byDatabase = true
	readInTurn(r, 1, after(10_000), 1)
	same(t, "with routing", []bool{r.isBusy(after(39_000)), r.isBusy(after(41_000))}, []bool{true, false})
}

func TestTrialsContinueUntilAllServersAreReached(t *testing.T) {
	r := busyRouter(3, "a")
	same(t, "misses", []bool{try(r, "a", epoch), try(r, "a", after(24)), try(r, "", after(25))}, []bool{true, false, true})
	same(t, "finds", []bool{try(r, "b", after(74)), try(r, "b", after(75)), try(r, "c", after(75))}, []bool{false, true, true})
	same(t, "one more", try(r, "d", after(60_000)), false)
	r.routes[1].health.servers = 4
	r.review(after(60_000))
	try(r, "d", after(60_000))
	same(t, "servers", serversOf(r), []string{"a", "b", "c", "d"})
}

func TestTheLimitsOfTrials(t *testing.T) {
	same(t, "an idle client", try(routerOf(2, "a"), "b", epoch), false)
	r := busyRouter(0, "a")
	r.trials.hasNames = false
	same(t, "an unnamed server", try(r, "b", epoch), false)
	r.trials.hasNames = true
	r.startTrial(epoch).isSilent = true
	same(t, "a second one at once", try(r, "b", epoch), false)
	r.review(after(1000))
	same(t, "misses after silence", r.trials.misses, 1)
	r.trials.misses = 1000
	for n := range 40 {
		try(r, fmt.Sprint(n), after(11_000))
	}
	same(t, "routes", len(r.routes), maxRoutes)
}

func TestWhenAnAdditionalRouteIsDropped(t *testing.T) {
	for cause, apply := range map[string]func(*router, *route){
		"silent":    func(_ *router, added *route) { added.isSilent = true },
		"unready":   func(_ *router, added *route) { added.health.isUnready = true },
		"duplicate": func(_ *router, added *route) { added.health.server = "a" },
		"balancer":  func(_ *router, added *route) { added.endpoint.balancerUntil = after(60_000) },
		"idle":      func(r *router, _ *route) { r.activity.busyUntil = epoch.Add(-idleTimeout) },
		"broken":    func(r *router, added *route) { r.moveOn(&ticket{route: added}, true, epoch) },
	} {
		r := busyRouter(2, "a")
		try(r, "b", epoch)
		call := ticket{route: r.routes[1]}
		r.moveOn(&ticket{route: call.route}, false, epoch)
		r.review(epoch)
		same(t, "before", serversOf(r), []string{"a", "b"})
		apply(r, call.route)
		r.review(epoch)
		r.enter(&call, epoch)
		same(t, cause, append(serversOf(r), call.route.health.server), []string{"a", "a"})
	}
}

func TestTwoQuickChangesOfServerRevealABalancer(t *testing.T) {
	r, s := busyRouter(3, "a"), &sighting{}
	e := r.endpoints[0]
	for _, c := range []struct {
		ms                    int
		server                string
		isSuspect, isBalancer bool
	}{
		{0, "a", false, false},
		{1000, "b", true, false},
		{1100, "", false, false},
		{2000, "b", false, false},
		{7000, "a", true, false},
		{7100, "b", false, true},
		{60_000, "a", false, true},
		{119_000, "a", false, true},
		{121_000, "a", false, false},
	} {
		now := after(c.ms)
		same(t, fmt.Sprint("at ", c.ms), []bool{e.observe(s, c.server, now), e.isBalancer(now)}, []bool{c.isSuspect, c.isBalancer})
		same(t, "a trial", try(r, "a", now), !c.isBalancer)
	}
}

func TestThereAreNoTrialsWhileAllRoutesAreSilent(t *testing.T) {
	r := busyRouter(2, "a")
	r.routes[0].isSilent = true
	same(t, "a trial", try(r, "b", epoch), false)
}
