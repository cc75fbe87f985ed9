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
	"google.golang.org/grpc/connectivity"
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
	maxLaneStreams   = 96          // a server allows 128 calls per connection; the rest is for unary calls
)

// A pool hands out endpoints in round-robin order.
type pool struct {
	endpoints []*endpoint
	accessKey keySource // nil for a certificate or no credential
	turn      atomic.Uint32

	multiplexes  bool
	shortQueries shortQueries
}

type endpoint struct {
	*grpc.ClientConn // for unary calls, and the first lane
	dial             func() (*grpc.ClientConn, error)
	failedAt         atomic.Pointer[time.Time]
	multiplexers     [2]multiplexer

	mutex sync.Mutex
	lanes []*lane
}

// A lane is a connection with a count of its open streams. gRPC disconnects it after 30 minutes without calls.
type lane struct {
	*grpc.ClientConn
	streams atomic.Int32
}

func newPool(profile Profile, accessKey keySource) (*pool, error) {
	credentials, err := profile.credentials()
	if err != nil {
		return nil, err
	}
	p := &pool{accessKey: accessKey}
	p.turn.Store(rand.Uint32()) // short-lived programs must not all start with the same server
	for _, address := range profile.Endpoints {
		e := &endpoint{dial: func() (*grpc.ClientConn, error) { return dial(address, credentials) }}
		if e.ClientConn, err = e.dial(); err != nil {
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

// acquire counts a stream on a lane that has room for it, and adds a lane if none has.
func (e *endpoint) acquire() (l *lane, err error) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	for _, l := range e.lanes {
		if l.streams.Load() < maxLaneStreams || l.GetState() == connectivity.Shutdown {
			l.streams.Add(1)
			return l, nil
		}
	}
	if l = (&lane{ClientConn: e.ClientConn}); len(e.lanes) > 0 {
		if l.ClientConn, err = e.dial(); err != nil {
			return nil, err
		}
	}
	l.streams.Add(1)
	e.lanes = append(e.lanes, l)
	return l, nil
}

// next returns the index of the next endpoint that has not failed recently, or of any if all have.
func (p *pool) next() (at int) {
	for range p.endpoints {
		at = int(p.turn.Add(1) % uint32(len(p.endpoints)))
		if failed := p.endpoints[at].failedAt.Load(); failed == nil || time.Since(*failed) > failurePenalty {
			break
		}
	}
	return at
}

func (p *pool) close() error {
	var err error
	for _, endpoint := range p.endpoints {
		if closed := endpoint.Close(); !errors.Is(closed, grpc.ErrClientConnClosing) {
			err = errors.Join(err, closed)
		}
		endpoint.mutex.Lock()
		for _, l := range endpoint.lanes {
			_ = l.Close() // fails only if it is closed already
		}
		endpoint.mutex.Unlock()
	}
	return err
}
