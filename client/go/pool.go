package annals

import (
	"errors"
	"math/rand/v2"
	"net/http"
	"net/url"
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
	failurePenalty   = time.Second // how long new calls avoid an endpoint that failed
)

// A pool hands out endpoints in round-robin order.
type pool struct {
	endpoints []*endpoint
	accessKey keySource // nil for a certificate or no credential
	turn      atomic.Uint32

	multiplexes  bool
	shortQueries shortQueries

	closed atomic.Bool
	mutex  sync.Mutex  // guards the connections, and the fields below
	checks *time.Timer // nil while the client is idle

	usedAt, respondedAt, searchedAt time.Time
}

type endpoint struct {
	address      string
	credentials  credentials.TransportCredentials
	connections  []*connection // the one that has responded last comes first
	failedAt     atomic.Pointer[time.Time]
	isSilent     atomic.Bool // it has not responded since one of its probes became overdue
	multiplexers [2]multiplexer
	idleResults  idleResults
}

func newPool(profile Profile, accessKey keySource) (*pool, error) {
	credentials, err := profile.credentials()
	if err != nil {
		return nil, err
	}
	p := &pool{accessKey: accessKey}
	p.turn.Store(rand.Uint32()) // short-lived programs must not all start with the same server
	for _, address := range profile.Endpoints {
		e := &endpoint{address: address, credentials: credentials}
		if _, err = p.find(e, nil); err != nil { // validates the address, without connecting
			return nil, errors.Join(err, p.close())
		}
		p.endpoints = append(p.endpoints, e)
	}
	return p, nil
}

func dial(address string, credentials credentials.TransportCredentials) (*grpc.ClientConn, error) {
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(credentials),
		grpc.WithDisableServiceConfig(),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
		grpc.WithInitialWindowSize(windowBytes),
		grpc.WithInitialConnWindowSize(4 * windowBytes),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepalivePeriod, Timeout: keepaliveTimeout}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: minBackoff, Multiplier: 2, Jitter: 0.2, MaxDelay: maxBackoff},
			MinConnectTimeout: connectTimeout,
		}),
	}
	// Older versions of gRPC compare NO_PROXY only with the resolved address.
	if proxy, err := http.ProxyFromEnvironment(&http.Request{URL: &url.URL{Scheme: "https", Host: address}}); proxy == nil && err == nil {
		options = append(options, grpc.WithNoProxy())
	}
	return grpc.NewClient("dns:///"+address, options...)
}

// next returns the index of the next endpoint that has not failed recently, or of any if all have.
func (p *pool) next() (at int) {
	for range p.endpoints {
		at = int(p.turn.Add(1) % uint32(len(p.endpoints)))
		e := p.endpoints[at]
		if failed := e.failedAt.Load(); !e.isSilent.Load() && (failed == nil || time.Since(*failed) > failurePenalty) {
			return at
		}
	}
	return p.after(at)
}

// after returns the index of the following endpoint, but skips silent ones unless all are.
func (p *pool) after(at int) int {
	for step := range p.endpoints {
		if next := (at + step + 1) % len(p.endpoints); !p.endpoints[next].isSilent.Load() {
			return next
		}
	}
	return (at + 1) % max(len(p.endpoints), 1)
}

func (p *pool) close() error {
	var connections []*connection
	p.mutex.Lock()
	p.closed.Store(true)
	for _, e := range p.endpoints {
		connections, e.connections = append(connections, e.connections...), nil
	}
	p.mutex.Unlock()
	var err error
	for _, c := range connections {
		err = errors.Join(err, c.close())
	}
	return err
}
