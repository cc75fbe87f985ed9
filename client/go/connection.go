package annals

// This file has the connections to the peer servers, and the probes that find silent ones. All client libraries share
// the rules, which docs/design/client-failover.md describes.

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
)

const (
	// gRPC queues the calls beyond a connection's limit, which is 128 on a server and 100 on many proxies. Probes need
	// room.
	maxConnectionCalls = 96
	checkInterval      = 100 * time.Millisecond
	probeInterval      = time.Second
	minProbeTimeout    = time.Second
	maxProbeTimeout    = 64 * time.Second
	minSearchInterval  = 250 * time.Millisecond
	idleTimeout        = 30 * time.Second // until additional connections are closed, and the checks stop
	closeTimeout       = 100 * time.Millisecond
	healthCheck        = "/grpc.health.v1.Health/Check"
)

var (
	errSilent     = status.Error(codes.Unavailable, "the connection is silent")
	errPoolClosed = status.Error(codes.Canceled, "the client is closed")
)

// Calls share a connection only if their traffic is equal.
type traffic struct {
	isPipeline   bool // one that waits can use up the flow control window of its connection
	probeTimeout time.Duration
}

// A connection is a gRPC channel to an endpoint. The mutex of the pool guards its fields that are not atomic.
type connection struct {
	*grpc.ClientConn
	endpoint     *endpoint
	closeSockets context.CancelFunc
	calls        atomic.Int32
	abandoned    atomic.Bool // it was closed with calls in flight, because it was silent

	traffic             traffic
	usedAt, nextProbeAt time.Time
	probedAt            time.Time // of the pending probe, or zero
	overdueAt           time.Time // when that exceeded its timeout, or zero
	failed              bool      // its latest probe found no server
}

// close ends the calls in flight. gRPC would wait for a socket that accepts no more data.
func (c *connection) close() error {
	time.AfterFunc(closeTimeout, c.closeSockets)
	return c.Close()
}

// closingSockets closes the sockets that it has secured when its context ends.
type closingSockets struct {
	credentials.TransportCredentials
	ctx context.Context
}

func (s closingSockets) ClientHandshake(ctx context.Context, host string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	secured, info, err := s.TransportCredentials.ClientHandshake(ctx, host, raw)
	if err == nil {
		context.AfterFunc(s.ctx, func() { _ = raw.Close() }) // fails only if it is closed already
	}
	return secured, info, err
}

func (s closingSockets) Clone() credentials.TransportCredentials { return s }

// A lease is the share of one call in the connection of its current attempt.
type lease struct {
	traffic
	raisedAt   time.Time   // when probeTimeout last grew
	connection *connection // of the latest attempt
	isHeld     bool
}

// isAbandoned reports whether the latest attempt has lost its connection, because that was silent.
func (l *lease) isAbandoned() bool { return l.connection != nil && l.connection.abandoned.Load() }

func (l *lease) release() {
	if l.isHeld {
		l.connection.calls.Add(-1)
	}
	l.isHeld = false
}

// acquire gives the lease a connection to the endpoint, and opens one if none has room.
func (p *pool) acquire(e *endpoint, l *lease) (*connection, error) {
	now := time.Now()
	if l.probeTimeout == 0 || now.Sub(l.raisedAt) > 2*maxProbeTimeout {
		l.probeTimeout = minProbeTimeout
	}
	// On a slow link, the call's own data may have delayed the probe.
	if l.isAbandoned() {
		l.probeTimeout, l.raisedAt = min(4*l.probeTimeout, maxProbeTimeout), now
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	c, err := p.find(e, func(c *connection) bool {
		calls := c.calls.Load()
		return c.overdueAt.IsZero() && (calls == 0 || calls < maxConnectionCalls && c.traffic == l.traffic)
	})
	if err != nil {
		return nil, err
	}
	c.calls.Add(1)
	c.traffic, c.usedAt, p.usedAt = l.traffic, now, now
	if c.nextProbeAt.IsZero() {
		c.nextProbeAt = now.Add(probeInterval / 2) // leaves time for the handshake
	}
	l.connection, l.isHeld = c, true
	if p.checks == nil {
		p.checks = time.AfterFunc(checkInterval, p.check)
	}
	return c, nil
}

// find returns the first suitable connection to the endpoint, or a new one.
func (p *pool) find(e *endpoint, isSuitable func(*connection) bool) (*connection, error) {
	if p.closed.Load() {
		return nil, errPoolClosed
	}
	for _, c := range e.connections {
		if isSuitable(c) {
			return c, nil
		}
	}
	ctx, closeSockets := context.WithCancel(context.Background())
	channel, err := dial(e.address, closingSockets{e.credentials, ctx})
	if err != nil {
		closeSockets()
		return nil, err
	}
	c := &connection{ClientConn: channel, endpoint: e, closeSockets: closeSockets, usedAt: time.Now()}
	c.traffic.probeTimeout = minProbeTimeout
	e.connections = append(e.connections, c)
	return c, nil
}

// check sends probes, and closes silent and unused connections.
func (p *pool) check() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	now, isProbing := time.Now(), false
	var silentSince time.Time
	for _, e := range p.endpoints {
		var kept []*connection
		for _, c := range e.connections {
			if p.update(c, now); p.shouldClose(c, now) {
				c.abandoned.Store(c.calls.Load() > 0)
				go c.close()
				continue
			}
			kept, isProbing = append(kept, c), isProbing || !c.probedAt.IsZero()
			if c.calls.Load() > 0 && !c.overdueAt.IsZero() && (silentSince.IsZero() || c.overdueAt.Before(silentSince)) {
				silentSince = c.overdueAt
			}
		}
		e.connections = kept
	}
	isActive := now.Sub(p.usedAt) <= idleTimeout
	if p.closed.Load() || !isActive && !isProbing {
		p.checks = nil
		return
	}
	if isActive {
		p.search(silentSince, now)
	}
	p.checks.Reset(checkInterval)
}

func (p *pool) update(c *connection, now time.Time) {
	hasCalls := c.calls.Load() > 0
	if hasCalls {
		c.usedAt, p.usedAt = now, now
	}
	switch {
	case c.probedAt.IsZero():
		if hasCalls && !now.Before(c.nextProbeAt) {
			p.probe(c, now)
		}
	case c.overdueAt.IsZero() && now.Sub(c.probedAt) >= c.traffic.probeTimeout:
		c.overdueAt = now
		c.endpoint.isSilent.Store(true)
	}
}

func (p *pool) shouldClose(c *connection, now time.Time) bool {
	if c.calls.Load() > 0 {
		// If no server responds, the client or its network may be the cause, and the calls lose nothing by waiting.
		return !c.overdueAt.IsZero() && p.respondedAt.After(c.overdueAt)
	}
	isStuck := !c.probedAt.IsZero() && now.Sub(c.probedAt) >= connectTimeout
	return c.failed || isStuck || now.Sub(c.usedAt) >= idleTimeout && c != c.endpoint.connections[0]
}

// search probes every endpoint while calls wait on a silent connection, and otherwise those that were silent.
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
	for _, e := range p.endpoints {
		if !isUrgent && !e.isSilent.Load() {
			continue
		}
		if c, err := p.find(e, func(c *connection) bool { return c.probedAt.IsZero() }); err == nil {
			p.probe(c, now)
		}
		p.searchedAt = now
	}
}

func (p *pool) probe(c *connection, now time.Time) {
	c.probedAt, c.nextProbeAt = now, now.Add(probeInterval)
	go func() {
		responded := p.probeEachAddress(c)
		p.mutex.Lock()
		defer p.mutex.Unlock()
		c.probedAt, c.overdueAt, c.failed = time.Time{}, time.Time{}, !responded
		if at := slices.Index(c.endpoint.connections, c); responded && at >= 0 {
			c.endpoint.isSilent.Store(false)
			p.respondedAt = time.Now()
			c.endpoint.connections = slices.Insert(slices.Delete(c.endpoint.connections, at, at+1), 0, c)
		}
	}()
}

// probeEachAddress sends health checks until an address repeats, because the channel takes those of a name in turn.
func (p *pool) probeEachAddress(c *connection) (responded bool) {
	for seen := map[string]bool{}; ; {
		var server peer.Peer
		err := c.Invoke(context.Background(), healthCheck, &emptypb.Empty{}, &emptypb.Empty{}, grpc.Peer(&server))
		// Any other status shows that the other side is alive. A proxy may not route the method.
		if code := status.Code(err); code == codes.Unavailable || code == codes.Canceled || server.Addr == nil {
			return false
		}
		if seen[server.Addr.String()] {
			return true
		}
		seen[server.Addr.String()] = true
		p.mutex.Lock()
		c.probedAt, c.overdueAt = time.Now(), time.Time{}
		p.mutex.Unlock()
	}
}
