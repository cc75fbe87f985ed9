package annals

// This file decides when a busy client looks for more servers, and which of the routes to them it keeps.

import (
	"slices"
	"time"
)

const (
	busyStarts    = 10 // this many calls within busyPeriod make a client busy
	busyPeriod    = time.Second
	maxRoutes     = 32
	missPause     = 25 * time.Millisecond
	maxTrialPause = 10 * time.Second
)

// activity determines whether a client is busy.
type activity struct {
	starts    [busyStarts]time.Time // of the latest calls, as a ring
	oldest    int
	busyUntil time.Time
}

// trials is the state of the search for servers that no route has.
type trials struct {
	current  *route // not among the routes yet
	turn     int    // selects the endpoint
	misses   int
	endedAt  time.Time
	servers  int  // how many the cluster has, or 0 if unknown
	hasNames bool // a probe has identified a server, which a proxy that responds to probes prevents
}

func (a *activity) addCall(now time.Time, routesByDatabase bool) {
	a.starts[a.oldest], a.oldest = now, (a.oldest+1)%busyStarts
	if a.extend(a.starts[a.oldest].Add(busyPeriod)); routesByDatabase {
		a.extend(now.Add(idleTimeout))
	}
}

func (a *activity) extend(until time.Time) {
	if until.After(a.busyUntil) {
		a.busyUntil = until
	}
}

func (r *router) isBusy(now time.Time) bool { return now.Before(r.activity.busyUntil) }

// review is the periodic check of the routes. It drops the additional ones that are of no use.
func (r *router) review(now time.Time) {
	waiting, servers := 0, 0
	for _, route := range r.routes {
		// The largest count does not alternate while the servers disagree.
		if waiting += route.waiting; route.isHealthy() {
			servers = max(servers, route.health.servers)
		}
	}
	if waiting >= 2 {
		r.activity.extend(now.Add(busyPeriod))
	}
	if servers != r.trials.servers {
		r.trials.servers, r.trials.misses = servers, 0
	}
	isIdle := now.Sub(r.activity.busyUntil) >= idleTimeout
	for at := len(r.routes) - 1; at >= len(r.endpoints); at-- {
		route := r.routes[at]
		if isIdle || !route.isHealthy() || route.endpoint.isBalancer(now) || reaches(r.routes[:at], route.health.server) {
			r.drop(route)
		}
	}
	if trial := r.trials.current; trial != nil && trial.isSilent {
		r.endTrial(now)
	}
}

// drop removes a route if it is an additional one. Its calls continue.
func (r *router) drop(route *route) {
	if at := slices.Index(r.routes, route); at >= 0 && route.isAdditional {
		r.routes, route.isDropped, r.trials.misses = slices.Delete(r.routes, at, at+1), true, 0
	}
}

// startTrial returns a new route to probe, or nil if no trial is due.
func (r *router) startTrial(now time.Time) *route {
	t := &r.trials
	isPausing := now.Sub(t.endedAt) < min(time.Duration(t.misses)*missPause, maxTrialPause)
	if t.current != nil || !t.hasNames || isPausing || !r.isBusy(now) || len(r.routes) >= maxRoutes || r.reachesAll() {
		return nil
	}
	if !slices.ContainsFunc(r.routes, func(r *route) bool { return !r.isSilent }) {
		return nil
	}
	for range r.endpoints {
		t.turn = (t.turn + 1) % len(r.endpoints)
		if e := r.endpoints[t.turn]; !e.isBalancer(now) {
			t.current = newRoute(e, true)
			break
		}
	}
	return t.current
}

// endTrial keeps the route of the trial if its probe has reached a ready server that no route has.
func (r *router) endTrial(now time.Time) {
	t, route := &r.trials, r.trials.current
	t.current, t.endedAt = nil, now
	if server := route.health.server; server != "" && route.isHealthy() && !reaches(r.routes, server) {
		r.routes, t.misses = append(r.routes, route), 0
	} else {
		route.isDropped, t.misses = true, t.misses+1
	}
}

// reachesAll reports whether the routes are known to reach every healthy server.
func (r *router) reachesAll() bool {
	distinct := 0
	for at, route := range r.routes {
		if route.isHealthy() && route.health.server != "" && !reaches(r.routes[:at], route.health.server) {
			distinct++
		}
	}
	return r.trials.servers > 0 && distinct >= r.trials.servers
}

// reaches reports whether a healthy route leads to the server.
func reaches(routes []*route, server string) bool {
	return server != "" && slices.ContainsFunc(routes, func(r *route) bool { return r.isHealthy() && r.health.server == server })
}
