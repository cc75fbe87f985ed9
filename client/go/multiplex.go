package annals

import (
	"hash/maphash"
	"io"
	"math"
	"sync"
	"sync/atomic"
	"time"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"annals.example/annals/internal/pb"
)

const (
	busyCalls          = 32              // this many short calls within sharedLifetime open a shared stream
	crowdedCalls       = 8               // this many at once use a second stream
	sharedLifetime     = 2 * time.Second // a stream takes calls for this long, so that load stays balanced
	unsupportedPause   = time.Minute     // until a route without Multiplex is asked again
	maxSharedBytes     = 16 << 10        // of one request
	maxShortQueryBytes = 64 << 10
)

// maxShortQueryTime is the server time beyond which a query is worth balancing separately.
var maxShortQueryTime = 2 * time.Millisecond

// WithoutMultiplexing makes every call a separate gRPC call, for a proxy that routes or limits calls by method. By
// default, a busy client sends its short reads and small transactions on one or two streams per server.
func WithoutMultiplexing() Option {
	return func(s *settings) { s.separate = true }
}

// A multiplexer decides when the calls of one route share a stream. No call waits for one to open.
type multiplexer struct {
	mutex  sync.Mutex
	stream *sharedStream // the latest one
	calls  int           // in the current period
	until  time.Time     // the end of that period
}

// sharedStream returns a stream for calls with this authorization header, or nil. A server may run all the calls of a
// stream on one core, so a crowded stream gets a second one.
func (p *pool) sharedStream(r *route, authorization string) *sharedStream {
	first := r.multiplexers[0].current(p, r, authorization)
	if calls, _ := first.load(); calls >= crowdedCalls {
		second := r.multiplexers[1].current(p, r, authorization)
		if others, isOpen := second.load(); isOpen && others < calls {
			return second
		}
	}
	return first
}

// current counts a call, and returns the stream for it, or nil.
func (m *multiplexer) current(p *pool, r *route, authorization string) *sharedStream {
	now := time.Now()
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if now.After(m.until) {
		m.calls, m.until = 0, now.Add(sharedLifetime)
	}
	if m.calls++; m.calls == busyCalls {
		m.stream, m.until = newSharedStream(authorization), now.Add(sharedLifetime)
		go m.run(m.stream, p, r)
	}
	if m.stream == nil || m.stream.authorization != authorization {
		return nil
	}
	return m.stream
}

func (m *multiplexer) run(stream *sharedStream, p *pool, r *route) {
	var l lease
	defer l.release()
	connection, err := p.acquire(r, &l)
	if err != nil {
		return // the stream never takes a call
	}
	if status.Code(stream.run(connection)) == codes.Unimplemented {
		m.mutex.Lock()
		defer m.mutex.Unlock()
		m.calls, m.until = busyCalls, time.Now().Add(unsupportedPause)
	}
}

// multiplex makes the first attempt of a short call on a shared stream. It returns nil if a separate call is needed,
// as it is behind a balancer of requests, where the stream would hold all calls on one server.
func (c *call) multiplex() *replay {
	request := c.short
	if c.short = nil; request == nil || !c.pool.multiplexes || c.ticket.isBalanced || c.ctx.Err() != nil {
		return nil
	}
	message, authorization := &pb.MultiplexedCall{Method: c.method}, ""
	if c.authorization != nil {
		authorization = *c.authorization
	}
	headers, _ := metadata.FromOutgoingContext(c.ctx)
	for name, values := range headers {
		switch {
		case name == "authorization" && c.authorization != nil: // the access key replaces it
		case name == "authorization" && len(values) == 1:
			authorization = values[0]
		case name == "traceparent" && len(values) == 1 && len(values[0]) < 100:
			message.Traceparent = values[0]
		case name != "tracestate": // a proxy may need it
			return nil
		}
	}
	stream, left := c.pool.sharedStream(c.ticket.route, authorization), time.Until(c.deadline)
	if stream == nil || left <= 0 {
		return nil
	}
	var err error
	if message.Request, err = proto.Marshal(request); err != nil || len(message.Request) > maxSharedBytes {
		return nil
	}
	if _, isStream := request.(*pb.ReadRequest); !isStream {
		message.TimeoutMs = uint32(min(left.Milliseconds()+1, math.MaxUint32))
	}
	outcome, err := stream.call(c.ctx, c.deadline, message)
	switch {
	case err != nil:
		return &replay{err: err}
	case outcome == nil || outcome.Declined:
		return nil
	case outcome.TooLarge:
		c.markUnanswered()
		return nil
	case len(outcome.Status) == 0:
		return &replay{responses: outcome.Responses, err: io.EOF}
	}
	c.via = stream.connection
	var failure spb.Status
	if proto.Unmarshal(outcome.Status, &failure) != nil || failure.Code == 0 {
		failure.Code, failure.Message = int32(codes.Internal), "the response is malformed"
	}
	if code := codes.Code(failure.Code); code == codes.Unavailable || code == codes.ResourceExhausted {
		stream.retire() // a balancer may know a better server
	}
	return &replay{responses: outcome.Responses, err: status.ErrorProto(&failure)}
}

// A replay is the receiving side of a call that has ended.
type replay struct {
	grpc.ClientStream
	responses [][]byte
	err       error
}

func (r *replay) RecvMsg(message any) error {
	if len(r.responses) == 0 {
		return r.err
	}
	next := r.responses[0]
	r.responses = r.responses[1:]
	return proto.Unmarshal(next, message.(proto.Message))
}

// A querySet has hashes of queries and pull patterns. It forgets one when another takes its slot.
type querySet [1024]atomic.Uint64

var querySeed = maphash.MakeSeed()

// A queryRecord is the place of one query in a querySet. The zero value is never set.
type queryRecord struct {
	slot *atomic.Uint64
	hash uint64
}

// hashQuery returns 0 for a read without a query, which no querySet records.
func hashQuery(text string) uint64 {
	if text == "" {
		return 0
	}
	return maphash.String(querySeed, text)
}

func (s *querySet) find(hash uint64) queryRecord {
	if hash == 0 {
		return queryRecord{}
	}
	return queryRecord{&s[hash%uint64(len(s))], hash}
}

func (r queryRecord) isSet() bool { return r.slot != nil && r.slot.Load() == r.hash }

func (r queryRecord) set(isMember bool) {
	if r.slot == nil || isMember == r.isSet() {
		return
	}
	if isMember {
		r.slot.Store(r.hash)
	} else {
		r.slot.Store(0)
	}
}
