package annals

import (
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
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
}

type endpoint struct {
	*grpc.ClientConn
	failedAt atomic.Pointer[time.Time]
}

func newPool(profile Profile, accessKey keySource) (*pool, error) {
	credentials, err := profile.credentials()
	if err != nil {
		return nil, err
	}
	p := &pool{accessKey: accessKey}
	p.turn.Store(rand.Uint32()) // short-lived programs must not all start with the same server
	for _, address := range profile.Endpoints {
		connection, err := grpc.NewClient("dns:///"+address,
			grpc.WithTransportCredentials(credentials),
			grpc.WithDisableServiceConfig(),
			grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessageBytes)),
			grpc.WithInitialWindowSize(windowBytes),
			grpc.WithInitialConnWindowSize(4*windowBytes),
			grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepalivePeriod, Timeout: keepaliveTimeout}),
			grpc.WithConnectParams(grpc.ConnectParams{
				Backoff:           backoff.Config{BaseDelay: minBackoff, Multiplier: 2, Jitter: 0.2, MaxDelay: maxBackoff},
				MinConnectTimeout: connectTimeout,
			}))
		if err != nil {
			return nil, errors.Join(err, p.close())
		}
		p.endpoints = append(p.endpoints, &endpoint{ClientConn: connection})
	}
	return p, nil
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
	}
	return err
}
