package annals

// This file has the periodic check of a pool. Its probes find silent connections
// (docs/design/failures.md#silent-servers), and tell the router where each route leads
// (docs/design/failures.md#load-balancing).

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

const (
	checkInterval     = 100 * time.Millisecond
	probeInterval     = time.Second
	surveyInterval    = 5*time.Second - checkInterval // between the probes of a busy client on a route without calls
	minProbeTimeout   = time.Second
	maxProbeTimeout   = 64 * time.Second
	minSearchInterval = 250 * time.Millisecond
	idleTimeout       = 30 * time.Second // until additional connections and routes are closed, and the checks stop
)

// check sends probes, and closes silent and unused connections.
func (p *pool) check() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	now := time.Now()
	for _, c := range p.connections {
		p.update(c, now)
	}
	p.review(now)
	silentSince, isProbing := p.sweep(now)
	isActive := now.Sub(p.usedAt) <= idleTimeout
	if p.closed.Load() || !isActive && !isProbing && len(p.router.routes) == len(p.router.endpoints) {
		p.checks = nil
		return
	}
	if isActive {
		p.search(silentSince, now)
	}
	if p.router.isBusy(now) {
		p.survey(now)
	}
	p.checks.Reset(checkInterval)
}

func (p *pool) update(c *connection, now time.Time) {
	hasCalls := c.calls.Load() > 0
	if hasCalls {
		c.usedAt, p.usedAt = now, now
	}
	switch {
	case !c.isProbing():
		if c.isSuspect && !c.route.isDropped || hasCalls && !now.Before(c.nextProbeAt) {
			p.probe(c, now)
		}
	case c.overdueAt.IsZero() && now.Sub(c.probedAt) >= c.traffic.probeTimeout:
		// Another connection of a route may have reached another server.
		if c == p.reader(c.route) || hasCalls && !c.isRetired.Load() {
			c.route.isSilent = true
		}
		c.overdueAt = now
	}
}

// review tells the router what is known about the connection that the reads of each route use.
func (p *pool) review(now time.Time) {
	for _, r := range p.router.routes {
		if c := p.reader(r); c != nil && c.hasResponded {
			r.health = c.health
		} else {
			r.forgetServer()
		}
	}
	p.router.review(now)
}

// sweep closes connections. It returns since when calls have been waiting on a silent one, or zero.
func (p *pool) sweep(now time.Time) (silentSince time.Time, isProbing bool) {
	var kept []*connection
	for _, c := range p.connections {
		if p.shouldClose(c, now) {
			c.abandoned.Store(c.calls.Load() > 0)
			go c.close()
			continue
		}
		kept, isProbing = append(kept, c), isProbing || c.isProbing()
		if c.calls.Load() > 0 && !c.overdueAt.IsZero() && (silentSince.IsZero() || c.overdueAt.Before(silentSince)) {
			silentSince = c.overdueAt
		}
	}
	p.connections = kept
	return silentSince, isProbing
}

func (p *pool) shouldClose(c *connection, now time.Time) bool {
	if c.calls.Load() > 0 {
		// If no server responds, the client or its network may be the cause, and the calls lose nothing by waiting.
		return !c.overdueAt.IsZero() && !p.answeredProbeAt.Before(c.overdueAt)
	}
	isStuck := c.isProbing() && now.Sub(c.probedAt) >= connectTimeout
	isUnused := now.Sub(c.usedAt) >= idleTimeout && c != p.reader(c.route)
	return c.failed || c.isRetired.Load() || c.route.isDropped || isStuck || isUnused
}

// search probes every route while calls wait on a silent connection, and otherwise those that were silent or unready.
func (p *pool) search(silentSince, now time.Time) {
	isUrgent, interval := !silentSince.IsZero(), connectTimeout
	if waited := p.searchedAt.Sub(silentSince); isUrgent && waited < 0 {
		interval = 0
	} else if isUrgent {
		interval = min(max(waited, minSearchInterval), interval)
	}
	if now.Sub(p.searchedAt) < interval {
		return
	}
	for _, r := range p.router.routes {
		if isUrgent || !r.isHealthy() {
			p.probeRoute(r, now)
			p.searchedAt = now
		}
	}
}

// survey keeps the servers of a busy client's routes known, and looks for more.
func (p *pool) survey(now time.Time) {
	isSettled := true
	for _, r := range p.router.routes {
		c := p.reader(r)
		isKnown := c != nil && c.hasResponded
		switch {
		case r.isSilent, now.Sub(r.probeFailedAt) < probeInterval:
			continue
		case c != nil && c.isProbing():
		case !isKnown || now.Sub(c.surveyedAt) >= surveyInterval:
			p.probeRoute(r, now)
		}
		isSettled = isSettled && isKnown && !c.isSuspect
	}
	if !isSettled {
		return // a trial could find the server that a route is about to report, or hide a balancer
	}
	if trial := p.router.startTrial(now); trial != nil && !p.probeRoute(trial, now) {
		p.router.endTrial(now)
	}
}

// probeRoute probes the connection that the reads of a route use, or another one if that has a pending probe. It
// returns false if it cannot open one.
func (p *pool) probeRoute(r *route, now time.Time) bool {
	c, err := p.find(r, func(c *connection) bool { return !c.isProbing() && c.accepts(readTraffic) })
	if err == nil {
		p.probe(c, now)
	}
	return err == nil
}

func (p *pool) probe(c *connection, now time.Time) {
	c.probedAt, c.nextProbeAt = now, now.Add(probeInterval)
	ctx := context.Background()
	if p.router.isBusy(now) {
		ctx, c.surveyedAt = metadata.AppendToOutgoingContext(ctx, "annals-balanced", "1"), now
	}
	go func() {
		health, responded := checkHealth(ctx, c.ClientConn)
		p.mutex.Lock()
		defer p.mutex.Unlock()
		sentAt, now := c.probedAt, time.Now()
		c.probedAt, c.overdueAt = time.Time{}, time.Time{}
		c.health, c.hasResponded, c.failed, c.isSuspect = health, responded, !responded, false
		if isOpen := slices.Contains(p.connections, c); isOpen && responded {
			p.acceptResponse(c, sentAt, now)
		} else if isOpen {
			p.acceptFailure(c, now)
		}
		if c.route == p.router.trials.current {
			p.router.endTrial(now)
		}
	}()
}

func (p *pool) acceptFailure(c *connection, now time.Time) {
	if reader := p.reader(c.route); reader == nil || reader == c {
		c.route.failedAt, c.route.probeFailedAt = now, now
		p.router.drop(c.route)
	}
}

func (p *pool) acceptResponse(c *connection, sentAt, now time.Time) {
	r := c.route
	r.isSilent = false
	if sentAt.After(p.answeredProbeAt) {
		p.answeredProbeAt = sentAt
	}
	// Reads move only to replace a connection that has not responded, so that the server of a route is stable.
	if reader := p.reader(r); reader == nil || reader == c || !reader.hasResponded {
		at := slices.Index(p.connections, c)
		p.connections = slices.Insert(slices.Delete(p.connections, at, at+1), 0, c)
	}
	if c == p.reader(r) {
		r.health = c.health
	}
	// A balancer takes its servers in turn, so periodic probes of as many routes can each keep reaching the same one.
	// Two consecutive probes of a new connection do not.
	isNew := c.sighting.server == "" && c.health.server != "" && p.router.isBusy(now)
	c.isSuspect = r.endpoint.observe(&c.sighting, c.health.server, now) || isNew
	p.router.trials.hasNames = p.router.trials.hasNames || c.health.server != ""
}

func checkHealth(ctx context.Context, channel *grpc.ClientConn) (_ serverHealth, responded bool) {
	var server peer.Peer
	var headers metadata.MD
	response, err := healthpb.NewHealthClient(channel).Check(ctx, &healthpb.HealthCheckRequest{}, grpc.Peer(&server), grpc.Header(&headers))
	// Any other status shows that the other side is alive. A proxy may not route the method.
	if code := status.Code(err); code == codes.Unavailable || code == codes.Canceled || server.Addr == nil {
		return serverHealth{}, false
	}
	servers, _ := strconv.Atoi(strings.Join(headers.Get("annals-servers"), ","))
	return serverHealth{
		server: strings.Join(headers.Get("annals-server"), ","), servers: servers,
		isUnready: response.GetStatus() == healthpb.HealthCheckResponse_NOT_SERVING,
	}, true
}
