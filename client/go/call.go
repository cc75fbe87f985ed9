package annals

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// silenceLimit is how long an endless stream may be silent. The server sends something every 10 seconds.
var silenceLimit = 30 * time.Second

// A call is one operation with all its attempts. It owns the retry policy.
type call struct {
	ctx     context.Context
	pool    *pool
	db      *Database // nil if the call has none
	method  string
	sources texts
	timeout time.Duration
	short   proto.Message // the request, if the next attempt may use a shared stream

	at        int         // the endpoint of the current attempt
	deadline  time.Time   // of the current wait
	failures  int         // during the current wait
	notBefore []time.Time // by endpoint, as requested by its last error
	inDoubt   bool        // an attempt was unanswered, so it may take effect
	onDoubt   func()      // if set, is called after each unanswered attempt

	stream    grpc.ClientStream // nil between attempts
	lease     lease             // held during a separate gRPC call
	cancel    context.CancelFunc
	endIdle   func() (isOpen bool) // set while the stream is an idle result
	responded bool                 // the latest stream has delivered a message
}

func (p *pool) call(ctx context.Context, timeout time.Duration, method string, sources texts) *call {
	trace := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, trace)
	for name, value := range trace {
		ctx = metadata.AppendToOutgoingContext(ctx, name, value)
	}
	return &call{ctx: ctx, pool: p, method: "/annals.v1." + method, sources: sources, timeout: timeout, at: p.next()}
}

// unary sends an idempotent request until it gets a response or a permanent error.
func (c *call) unary(request, response proto.Message) error {
	c.startWait()
	for {
		authorized, err := c.authorize(c.ctx)
		if err != nil {
			return err
		}
		sent, err := c.invoke(authorized, request, response)
		if err == nil {
			return nil
		}
		if err := c.retry(err, sent); err != nil {
			return err
		}
	}
}

// pull is unary for a request whose response is probably as large as the last one with this pattern.
func (c *call) pull(pattern string, request, response proto.Message) error {
	record := c.pool.shortQueries.find(pattern)
	if record.isShort() {
		c.short = request
	}
	err := c.unary(request, response)
	record.set(err == nil && proto.Size(response) <= maxShortQueryBytes)
	return err
}

func (c *call) invoke(ctx context.Context, request, response proto.Message) (sent bool, err error) {
	if ended := c.multiplex(ctx); ended != nil {
		return true, ended.RecvMsg(response)
	}
	ctx, cancel := context.WithDeadline(ctx, c.deadline)
	defer cancel()
	connection, err := c.pool.acquire(c.pool.endpoints[c.at], &c.lease)
	if err != nil {
		return false, err
	}
	defer c.lease.release()
	var server peer.Peer
	err = connection.Invoke(ctx, c.method, request, response, grpc.Peer(&server))
	return server.Addr != nil && !isEncodingError(err), c.explain(err)
}

// markUnanswered records that an attempt may take effect.
func (c *call) markUnanswered() {
	if c.inDoubt = true; c.onDoubt != nil {
		c.onDoubt()
	}
}

// errorOf converts the error of an attempt, and makes later reads include the state that it depends on.
func (c *call) errorOf(err error) *Error {
	e := fromStatus(err, c.sources)
	if c.db != nil {
		c.db.observeError(e)
	}
	return e
}

// explain replaces the error of an attempt whose connection was closed because it was silent.
func (c *call) explain(err error) error {
	if err != nil && c.lease.isAbandoned() {
		return errSilent
	}
	return err
}

// receive reads stream messages into response until done returns true. Whenever there is no stream, it opens one and
// passes it to start, which sends the requests that are still unanswered.
func (c *call) receive(start func(grpc.ClientStream) error, response proto.Message, done func() bool) error {
	c.startWait()
	if !c.wake() {
		c.close()
	}
	for {
		ctx, err := c.ctx, error(nil)
		if c.stream == nil {
			if ctx, err = c.authorize(ctx); err != nil {
				return err
			}
		}
		err = c.explain(c.attempt(ctx, start, response, done))
		if err == nil {
			return nil
		}
		sent := c.stream != nil
		c.close()
		if err == io.EOF {
			err = status.Error(codes.Unavailable, "the stream ended early")
		}
		if err := c.retry(err, sent); err != nil {
			return err
		}
	}
}

// await reads the next message of an endless stream, such as that of a session. It replaces a stream that fails, ends
// or stays silent for as long as the error is transient, and passes each such error to failed. A stream that Annals
// rejects before its first response counts as not sent.
func (c *call) await(start func(grpc.ClientStream) error, response proto.Message, failed func(e *Error, sent bool)) error {
	for c.failures = 0; ; {
		c.deadline = time.Now().Add(silenceLimit)
		ctx, err := c.ctx, error(nil)
		if c.stream == nil {
			if ctx, err = c.authorize(ctx); err != nil {
				return err
			}
		}
		if err = c.explain(c.attempt(ctx, start, response, func() bool { return true })); err == nil {
			return nil
		}
		e, sent := c.errorOf(err), c.stream != nil
		c.close()
		switch {
		case c.ctx.Err() != nil:
			return interrupted(c.ctx.Err())
		case c.pool.closed.Load():
			return newError(KindInterrupted, Cancelled, "the client is closed")
		case err == io.EOF:
			e = unreachable("the stream ended")
		case !time.Now().Before(c.deadline):
			e = unreachable("the stream was silent for " + silenceLimit.String())
		}
		failed(e, sent && (c.responded || !e.rejectsStream()))
		if !c.reconnect(e) {
			return e
		}
	}
}

// reconnect prepares the next attempt of an endless stream, or returns false if the error is permanent.
func (c *call) reconnect(e *Error) bool {
	switch {
	case e.Details["cancelled-by"] != "":
		return false
	case e.Code == Unauthenticated && c.responded:
		return true // the next attempt may have a new credential
	case e.Code == Unauthenticated: // another server may accept a certificate, but not a key
		if c.pool.accessKey != nil && e.status == codes.Unauthenticated || (c.failures+1)%len(c.pool.endpoints) == 0 {
			return false
		}
	case !e.isTransient():
		return false
	}
	now := time.Now()
	c.pool.endpoints[c.at].failedAt.Store(&now)
	select {
	case <-time.After(c.moveOn(e.requestedDelay())):
	case <-c.ctx.Done():
	}
	return true
}

// authorize adds the current access key, if the client has one, to the context of an attempt.
func (c *call) authorize(ctx context.Context) (context.Context, error) {
	if c.pool.accessKey == nil {
		return ctx, nil
	}
	limited, cancel := context.WithDeadline(ctx, c.deadline)
	defer cancel()
	key, err := c.pool.accessKey(limited)
	if err != nil && limited.Err() != nil {
		return nil, interrupted(limited.Err())
	} else if err != nil {
		return nil, newError(KindForbidden, Unauthenticated, "the access key callback failed: %w", err)
	}
	// The caller's context may already carry this header for another service.
	headers, _ := metadata.FromOutgoingContext(ctx)
	headers = metadata.Join(headers)
	headers.Set("authorization", "Bearer "+key)
	return metadata.NewOutgoingContext(ctx, headers), nil
}

func (c *call) attempt(ctx context.Context, start func(grpc.ClientStream) error, response proto.Message, done func() bool) error {
	if ended := c.multiplex(ctx); ended != nil {
		c.stream = ended
	} else if c.stream == nil {
		c.responded = false
		ctx, c.cancel = context.WithCancel(ctx)
	}
	// The stream has no deadline of its own, because time in the caller's loop does not count.
	if c.cancel != nil {
		defer time.AfterFunc(time.Until(c.deadline), c.cancel).Stop()
	}
	if c.stream == nil {
		sends := c.method == "/annals.v1."+transactStream || c.method == "/annals.v1."+liveMethod
		streams := &grpc.StreamDesc{ServerStreams: true, ClientStreams: sends}
		c.lease.isPipeline = c.method == "/annals.v1."+transactStream
		connection, err := c.pool.acquire(c.pool.endpoints[c.at], &c.lease)
		if err != nil {
			return err
		}
		if c.stream, err = connection.NewStream(ctx, streams, c.method); err != nil {
			return err
		}
		// After io.EOF, RecvMsg returns the reason.
		if err := start(c.stream); err != nil && err != io.EOF {
			return err
		}
	}
	for {
		if err := c.stream.RecvMsg(response); err != nil {
			return err
		}
		if c.responded = true; done() {
			return nil
		}
	}
}

// close cancels the stream, if there is one.
func (c *call) close() {
	if c.cancel != nil {
		c.cancel()
	}
	c.wake()
	c.lease.release()
	c.stream, c.cancel = nil, nil
}

// markIdle allows the stream to be cancelled until the next receive, which then starts another attempt.
func (c *call) markIdle() {
	if c.lease.isHeld {
		c.endIdle = c.pool.endpoints[c.at].idleResults.add(c.cancel)
	}
}

// wake undoes markIdle, and returns false if the stream was cancelled meanwhile.
func (c *call) wake() bool {
	endIdle := c.endIdle
	c.endIdle = nil
	return endIdle == nil || endIdle()
}

func (c *call) startWait() {
	c.deadline, c.failures = time.Now().Add(c.timeout), 0
	if deadline, ok := c.ctx.Deadline(); ok && deadline.Before(c.deadline) {
		c.deadline = deadline
	}
}

// retry prepares the next attempt, or returns the error that ends the call. It pauses after each round of endpoints.
func (c *call) retry(cause error, sent bool) error {
	e, endpoint, now := c.errorOf(cause), c.pool.endpoints[c.at], time.Now()
	if e.isFinal() {
		return e
	}
	if sent && c.isUnanswered(e) {
		c.markUnanswered()
	}
	if c.pool.accessKey != nil && e.status == codes.Unauthenticated {
		if !c.responded {
			return e
		}
		// The key expired or was revoked during a stream. The next attempt may have a new one.
		return nil
	}
	lost := e.isLost()
	// Another server may accept the certificate or have the requested t, but waiting does not help.
	oneRound := e.Code == Unauthenticated || e.Code == BasisNotReached && e.status == codes.OutOfRange
	switch {
	case !e.isTransient() && !oneRound, e.Details["cancelled-by"] != "": // the latter was stopped with `annals cancel`
		return e
	case errors.Is(c.ctx.Err(), context.Canceled):
		return interrupted(c.ctx.Err())
	case c.pool.closed.Load():
		return newError(KindInterrupted, Cancelled, "the client is closed")
	case lost && sent && !now.Before(c.deadline):
		return interrupted(context.DeadlineExceeded)
	case lost && !sent && e.Code != Unreachable:
		e = unreachable(e.Message)
	}
	endpoint.failedAt.Store(&now)
	pause := c.moveOn(e.requestedDelay())
	if oneRound && c.failures%len(c.pool.endpoints) == 0 {
		return e
	}
	select {
	case <-time.After(min(pause, time.Until(c.deadline))):
	case <-c.ctx.Done():
	}
	switch {
	case errors.Is(c.ctx.Err(), context.Canceled):
		return interrupted(c.ctx.Err())
	case time.Now().Before(c.deadline):
		return nil
	case e.Kind == KindInterrupted:
		return interrupted(context.DeadlineExceeded)
	}
	e.cause = context.DeadlineExceeded
	return e
}

// moveOn selects the next endpoint and returns the pause before trying it. The failed endpoint has asked for a delay.
func (c *call) moveOn(delay time.Duration) (pause time.Duration) {
	count := len(c.pool.endpoints)
	if c.notBefore == nil {
		c.notBefore = make([]time.Time, count)
	}
	c.notBefore[c.at] = time.Now().Add(delay + rand.N(delay/2+1))
	c.at, c.failures = c.pool.after(c.at), c.failures+1
	if c.failures%count == 0 {
		limit := min(minBackoff<<min(c.failures/count-1, 10), maxBackoff)
		pause = limit/2 + rand.N(limit/2)
	}
	return max(pause, time.Until(c.notBefore[c.at]))
}

func interrupted(cause error) *Error {
	if errors.Is(cause, context.Canceled) {
		return newError(KindInterrupted, Cancelled, "%w", cause)
	}
	return newError(KindInterrupted, DeadlineExceeded, "no response in time: %w", cause)
}
