package annals

// This file chooses the route of each call. All client libraries share the rules, which
// docs/design/failures.md#load-balancing describes.

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// WithRoutingByDatabase sends the reads of each database to the same peer server, so that the caches of the servers add
// up. A database with many concurrent reads overflows to further servers. Use it for many databases that together
// exceed one cache. It has no effect behind an HTTP/2 load balancer.
func WithRoutingByDatabase() Option {
	return func(s *settings) { s.routesByDatabase = true }
}

// A router has the routes of a client. It does no I/O, and is not safe for concurrent use.
type router struct {
	endpoints  []*endpoint
	routes     []*route // one for each endpoint, and then the additional ones
	byDatabase bool
	activity   activity
	trials     trials

	turns  int64
	buffer []*route // saves an allocation for each call
}

// A ticket is the place of one call in the router.
type ticket struct {
	isRead   bool
	isLong   bool   // a live session, Follow or a pipeline
	database string // of a read

	route      *route // of the latest attempt
	isCounted  bool   // in the load of the route
	isBalanced bool   // the attempt goes through a balancer of requests
	startedAt  time.Time
	tried      []*route // in this round
}

func newRouter(endpoints []*endpoint) router {
	return router{endpoints: endpoints, routes: mapCells(endpoints, func(e *endpoint) *route { return newRoute(e, false) })}
}

// enter starts an attempt. A ticket keeps the route that it has, so the later chunks of a result stay on their server.
func (r *router) enter(t *ticket, now time.Time) {
	if t.route == nil {
		r.activity.addCall(now, r.byDatabase)
	}
	if t.route == nil || t.route.isDropped {
		t.leave()
		t.route = r.choose(t, now)
	}
	t.setCounted(true)
	t.startedAt, t.isBalanced = now, t.route.endpoint.isBalancer(now)
}

// moveOn gives the ticket another route after its attempt has failed, and reports whether that starts a new round.
// The route is broken if the error did not come from a server.
func (r *router) moveOn(t *ticket, isBroken bool, now time.Time) (isNewRound bool) {
	if t.route.failedAt = now; isBroken {
		r.drop(t.route)
	}
	return r.reroute(t, now)
}

// reroute is moveOn without a failure of the route, which only counts as tried.
func (r *router) reroute(t *ticket, now time.Time) (isNewRound bool) {
	t.leave()
	t.tried = append(t.tried, t.route)
	if isNewRound = len(r.untried(t)) == 0; isNewRound {
		t.tried = nil
	}
	t.route = r.choose(t, now)
	t.setCounted(true) // at once, so that calls that fail together do not all choose the same route
	return isNewRound
}

func (r *router) choose(t *ticket, now time.Time) *route {
	if len(r.routes) == 1 {
		return r.routes[0]
	}
	routes := r.untried(t)
	if len(routes) == 0 { // the others have been dropped or become silent meanwhile
		routes = r.untried(&ticket{})
	}
	routes = prefer(routes, func(r *route) bool { return !r.health.isUnready })
	routes = prefer(routes, func(r *route) bool { return !r.hasJustFailed(now) })
	switch {
	case len(routes) == 1:
		return routes[0]
	case t.isLong:
		rand.Shuffle(len(routes), func(i, j int) { routes[i], routes[j] = routes[j], routes[i] })
		return slices.MinFunc(routes, func(a, b *route) int { return cmp.Compare(a.streams, b.streams) })
	case t.isRead && r.byDatabase:
		return homeOf(t.database, routes)
	}
	return r.cheapest(routes, now)
}

// untried returns the routes that are left in the round of a ticket. Silent ones count only if all are silent. The
// result is valid until the next call.
func (r *router) untried(t *ticket) []*route {
	r.buffer = append(r.buffer[:0], r.routes...)
	routes := prefer(r.buffer, func(r *route) bool { return !r.isSilent })
	return slices.DeleteFunc(routes, func(r *route) bool { return slices.Contains(t.tried, r) })
}

// prefer removes the routes that are not good, unless none is.
func prefer(routes []*route, isGood func(*route) bool) []*route {
	if !slices.ContainsFunc(routes, isGood) {
		return routes
	}
	return slices.DeleteFunc(routes, func(r *route) bool { return !isGood(r) })
}

// cheapest returns the route with the lowest cost. Routes of equal cost take turns.
func (r *router) cheapest(routes []*route, now time.Time) (best *route) {
	typical, bestCost := r.typicalLatency(now), int64(math.MaxInt64)
	for _, route := range routes {
		cost := int64(route.waiting + 1)
		if latency, isKnown := route.latency.get(now); isKnown {
			cost *= 1 + int64(latency/(3*typical+time.Millisecond))
		}
		if cost < bestCost || cost == bestCost && route.turn < best.turn {
			best, bestCost = route, cost
		}
	}
	r.turns++
	best.turn = r.turns
	return best
}

// typicalLatency returns the median of the known latencies, but at most twice the lowest.
func (r *router) typicalLatency(now time.Time) time.Duration {
	known := make([]time.Duration, 0, maxRoutes)
	for _, route := range r.routes {
		if latency, isKnown := route.latency.get(now); isKnown {
			known = append(known, latency)
		}
	}
	if len(known) == 0 {
		return 0
	}
	slices.Sort(known)
	return min(known[(len(known)-1)/2], 2*known[0])
}

// homeOf returns the route of a database, by rendezvous hashing with bounded load.
func homeOf(database string, routes []*route) (best *route) {
	waiting, bestScore := 0, uint64(0)
	for _, route := range routes {
		waiting += route.waiting
	}
	limit := 4 + 1.5*float64(waiting)/float64(len(routes))
	for _, route := range routes {
		score := score(cmp.Or(route.health.server, route.endpoint.address), database)
		if float64(route.waiting) < limit && score >= bestScore {
			best, bestScore = route, score
		}
	}
	return best
}

// score is the FNV-1a hash of SERVER/DATABASE, followed by the finalizer of SplitMix64.
func score(server, database string) uint64 {
	hash := uint64(0xcbf29ce484222325)
	for _, text := range [...]string{server, "/", database} {
		for i := range len(text) {
			hash = (hash ^ uint64(text[i])) * 0x100000001b3
		}
	}
	hash = (hash ^ hash>>30) * 0xbf58476d1ce4e5b9
	hash = (hash ^ hash>>27) * 0x94d049bb133111eb
	return hash ^ hash>>31
}

// isWaiting reports whether the attempt counts as waiting for its first response.
func (t *ticket) isWaiting() bool { return t.isCounted && !t.isLong }

// answer records the first response of an attempt that is waiting.
func (t *ticket) answer(now time.Time) {
	if t.leave(); t.isRead {
		t.route.latency.add(now.Sub(t.startedAt), now)
	}
}

func (t *ticket) leave() { t.setCounted(false) }

func (t *ticket) setCounted(isCounted bool) {
	if isCounted == t.isCounted {
		return
	}
	load := &t.route.waiting
	if t.isLong {
		load = &t.route.streams
	}
	if t.isCounted = isCounted; isCounted {
		*load++
	} else {
		*load--
	}
}
