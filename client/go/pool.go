package annals

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/keepalive"
)

const (
	maxMessageBytes  = 64 << 20
	windowBytes      = 1 << 20 // of a stream; bounds how far the server runs ahead of the caller
	connectTimeout   = 5 * time.Second
	keepalivePeriod  = 10 * time.Second // the minimum that gRPC allows
	keepaliveTimeout = 5 * time.Second
	minBackoff       = 50 * time.Millisecond
	maxBackoff       = time.Second
	dnsScheme        = "dns:///"
)

// A pool has the routes and the connections of a client.
type pool struct {
	accessKey keySource // nil for a certificate or no credential

	multiplexes  bool
	shortQueries querySet // whose latest run was fast, and had a small result
	smallQueries querySet // whose latest run had a small result
	largeQueries querySet // that have had a large result in any run

	closed      atomic.Bool
	mutex       sync.Mutex // guards the fields below
	router      router
	connections []*connection // of all routes; calls take the first suitable one
	checks      *time.Timer   // nil while the client is idle

	usedAt, searchedAt time.Time
	answeredProbeAt    time.Time // when the latest probe that has a response was sent
}

func newPool(profile Profile, accessKey keySource) (*pool, error) {
	profile.Endpoints = mapCells(profile.Endpoints, func(address string) string { return strings.TrimPrefix(address, dnsScheme) })
	credentials, err := profile.credentials()
	if err != nil {
		return nil, err
	}
	endpoints := mapCells(profile.Endpoints, func(address string) *endpoint { return &endpoint{address: address, credentials: credentials} })
	p := &pool{accessKey: accessKey, router: newRouter(endpoints)}
	for _, r := range p.router.routes {
		if _, err = p.find(r, nil); err != nil { // validates the address, without connecting
			return nil, errors.Join(err, p.close())
		}
	}
	return p, nil
}

func dial(address string, credentials credentials.TransportCredentials) (*grpc.ClientConn, error) {
	return grpc.NewClient(dnsScheme+address,
		grpc.WithTransportCredentials(credentials),
		grpc.WithDisableServiceConfig(),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"pick_first": {"shuffleAddressList": true}}]}`),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithStaticStreamWindowSize(windowBytes),
		grpc.WithStaticConnWindowSize(4*windowBytes),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepalivePeriod, Timeout: keepaliveTimeout}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: minBackoff, Multiplier: 2, Jitter: 0.2, MaxDelay: maxBackoff},
			MinConnectTimeout: connectTimeout,
		}),
	)
}

// enter starts an attempt of a call on the route of its ticket.
func (p *pool) enter(t *ticket) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.router.enter(t, time.Now())
}

// answer records a response to the attempt.
func (p *pool) answer(t *ticket) {
	if t.isWaiting() {
		now := time.Now()
		p.mutex.Lock()
		defer p.mutex.Unlock()
		t.answer(now)
	}
}

// leave ends the attempt, if there is one.
func (p *pool) leave(t *ticket) {
	if t.isCounted {
		p.mutex.Lock()
		defer p.mutex.Unlock()
		t.leave()
	}
}

// moveOn gives the ticket another route after an error. A server that moves some of its streams has not failed.
func (p *pool) moveOn(t *ticket, e *Error) (isNewRound bool) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if t.isLong && e.Code == Draining && e.asksToReconnect() {
		return p.router.reroute(t, time.Now())
	}
	return p.router.moveOn(t, !e.isFromAnnals, time.Now())
}

func (p *pool) close() error {
	p.mutex.Lock()
	p.closed.Store(true)
	connections := p.connections
	p.connections = nil
	p.mutex.Unlock()
	var err error
	for _, c := range connections {
		err = errors.Join(err, c.close())
	}
	return err
}
