package annals

import (
	"context"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"strings"
	"time"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"annals.example/annals/internal/pb"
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
	short   proto.Message    // the request, if the next attempt may use a shared stream
	small   *pb.QueryRequest // the request, if the next attempt may ask for the whole result at once

	ticket ticket
	retries
	inDoubt bool   // an attempt was unanswered, so it may take effect
	onDoubt func() // if set, is called after each unanswered attempt

	authorization *string // the header of the latest attempt; nil without an access key

	via       *connection       // of the latest attempt, or nil
	stream    grpc.ClientStream // nil between attempts
	lease     lease             // held during a separate gRPC call
	cancel    context.CancelFunc
	endIdle   func() (isOpen bool) // set while the stream is an idle result
	responded bool                 // the latest stream has delivered a message

	isKnownSmall bool // the response came from a shared stream, and has at most maxShortQueryBytes
}

// retries is the state of the current wait of a call.
type retries struct {
	deadline  time.Time
	rounds    int                  // in which every route has failed
	notBefore map[*route]time.Time // as requested by the last error of each
}

func (p *pool) call(ctx context.Context, timeout time.Duration, method string, sources texts) *call {
	ticket := ticket{
		isRead: strings.HasPrefix(method, "/annals.v1.QueryService/"),
		isLong: method == liveMethod || method == followMethod || method == transactStream,
	}
	return &call{ctx: withTraceHeaders(ctx), pool: p, method: method, sources: sources, timeout: timeout, ticket: ticket}
}

func withTraceHeaders(ctx context.Context) context.Context {
	if !trace.SpanContextFromContext(ctx).IsValid() {
		return ctx
	}
	headers := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, headers)
	for name, value := range headers {
		ctx = metadata.AppendToOutgoingContext(ctx, name, value)
	}
	return ctx
}

// unary sends an idempotent request until it gets a response or a permanent error.
func (c *call) unary(request, response proto.Message) error {
	defer c.pool.leave(&c.ticket)
	c.startWait()
	for {
		if err := c.authorize(); err != nil {
			return err
		}
		c.enter()
		sent, err := c.invoke(request, response)
		if err == nil {
			c.pool.answer(&c.ticket)
			return nil
		}
		if err := c.retry(err, sent); err != nil {
			return err
		}
	}
}

// pull is unary for a request whose response is probably as large as the last one with this pattern.
func (c *call) pull(pattern string, request, response proto.Message) error {
	record := c.pool.shortQueries.find(hashQuery(pattern))
	if record.isSet() {
		c.short = request
	}
	err := c.unary(request, response)
	record.set(err == nil && (c.isKnownSmall || proto.Size(response) <= maxShortQueryBytes))
	return err
}

// enter starts an attempt.
func (c *call) enter() {
	c.pool.enter(&c.ticket)
	c.via = nil
}

func (c *call) invoke(request, response proto.Message) (sent bool, err error) {
	if ended := c.multiplex(); ended != nil {
		c.isKnownSmall = len(ended.responses) == 1 && len(ended.responses[0]) <= maxShortQueryBytes
		return true, ended.RecvMsg(response)
	}
	return c.invokeSeparately(c.method, request, response)
}

func (c *call) invokeSeparately(method string, request, response proto.Message) (sent bool, err error) {
	ctx, cancel := context.WithDeadline(c.authorized(), c.deadline)
	defer cancel()
	if c.via, err = c.pool.acquire(c.ticket.route, &c.lease); err != nil {
		return false, err
	}
	defer c.lease.release()
	var server peer.Peer
	err = c.via.Invoke(ctx, method, request, response, grpc.Peer(&server))
	return server.Addr != nil && !isEncodingError(err), c.explain(err)
}

// markUnanswered records that an attempt may take effect.
func (c *call) markUnanswered() {
	if c.inDoubt = true; c.onDoubt != nil {
		c.onDoubt()
	}
}

// errorOf converts the error of an attempt. It makes later reads include the state that the error depends on, and
// later calls avoid the connection if the server asks for that.
func (c *call) errorOf(err error) *Error {
	e := fromStatus(err, c.sources)
	if c.db != nil {
		c.db.observeError(e)
	}
	if e.asksToReconnect() && c.via != nil {
		c.via.renew(time.Now())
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
		if c.stream == nil {
			if err := c.authorize(); err != nil {
				return err
			}
		}
		err := c.explain(c.attempt(start, response, done))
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
	for c.rounds, c.ticket.tried = 0, nil; ; {
		c.deadline = time.Now().Add(silenceLimit)
		if c.stream == nil {
			if err := c.authorize(); err != nil {
				return err
			}
		}
		err := c.explain(c.attempt(start, response, func() bool { return true }))
		if err == nil {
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
		if c.pool.accessKey != nil && e.status == codes.Unauthenticated {
			return false
		}
	case !e.isTransient():
		return false
	}
	pause, isNewRound := c.moveOn(e)
	if isNewRound && e.Code == Unauthenticated {
		return false
	}
	select {
	case <-time.After(pause):
	case <-c.ctx.Done():
	}
	return true
}

// authorize gets the current access key, if the client has one, for the next attempt.
func (c *call) authorize() (err error) {
	if c.pool.accessKey != nil {
		c.authorization, err = c.pool.accessKey(c.ctx, c.deadline)
	}
	return err
}

// authorized returns the context for a separate gRPC call.
func (c *call) authorized() context.Context {
	if c.authorization == nil {
		return c.ctx
	}
	// The caller's context may already carry this header for another service.
	headers, _ := metadata.FromOutgoingContext(c.ctx)
	headers = metadata.Join(headers)
	headers.Set("authorization", *c.authorization)
	return metadata.NewOutgoingContext(c.ctx, headers)
}

func (c *call) attempt(start func(grpc.ClientStream) error, response proto.Message, done func() bool) error {
	if c.stream == nil {
		c.enter()
		if err := c.takeShortcut(); err != nil {
			return err
		}
	}
	var ctx context.Context
	if c.stream == nil {
		c.responded = false
		ctx, c.cancel = context.WithCancel(c.authorized())
	}
	// The stream has no deadline of its own, because time in the caller's loop does not count.
	if c.cancel != nil {
		defer time.AfterFunc(time.Until(c.deadline), c.cancel).Stop()
	}
	if c.stream == nil {
		sends := c.method == transactStream || c.method == liveMethod
		streams := &grpc.StreamDesc{ServerStreams: true, ClientStreams: sends}
		c.lease.isPipeline = c.method == transactStream
		var err error
		if c.via, err = c.pool.acquire(c.ticket.route, &c.lease); err != nil {
			return err
		}
		if c.stream, err = c.via.NewStream(ctx, streams, c.method); err != nil {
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
		c.pool.answer(&c.ticket)
		if c.responded = true; done() {
			return nil
		}
	}
}

// takeShortcut tries to get all responses of an attempt without a stream of its own. If it does, it sets c.stream.
func (c *call) takeShortcut() error {
	query := c.small
	if c.small = nil; query != nil && c.ticket.isBalanced {
		c.short = nil
		return c.readWhole(query)
	}
	if ended := c.multiplex(); ended != nil {
		c.stream = ended
	}
	return nil
}

// close cancels the stream, if there is one.
func (c *call) close() {
	if c.cancel != nil {
		c.cancel()
	}
	c.wake()
	c.lease.release()
	c.pool.leave(&c.ticket)
	c.stream, c.cancel = nil, nil
}

// markIdle allows the stream to be cancelled until the next receive, which then starts another attempt.
func (c *call) markIdle() {
	if c.lease.isHeld {
		c.endIdle = c.ticket.route.idleResults.add(c.cancel)
	}
}

// wake undoes markIdle, and returns false if the stream was cancelled meanwhile.
func (c *call) wake() bool {
	endIdle := c.endIdle
	c.endIdle = nil
	return endIdle == nil || endIdle()
}

func (c *call) startWait() {
	c.deadline, c.rounds, c.ticket.tried = time.Now().Add(c.timeout), 0, nil
	if deadline, ok := c.ctx.Deadline(); ok && deadline.Before(c.deadline) {
		c.deadline = deadline
	}
}

// retry prepares the next attempt, or returns the error that ends the call. It pauses after each round of routes.
func (c *call) retry(cause error, sent bool) error {
	e, now := c.errorOf(cause), time.Now()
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
		return c.timedOut()
	case lost && !sent && e.Code != Unreachable:
		e = unreachable(e.Message)
	}
	pause, isNewRound := c.moveOn(e)
	if oneRound && isNewRound {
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
		return c.timedOut()
	}
	e.cause = context.DeadlineExceeded
	return e
}

// timedOut returns the error of a call that got no response. A server may have been waiting for the transactors.
func (c *call) timedOut() *Error {
	e := interrupted(context.DeadlineExceeded)
	if c.ticket.isRead {
		e.Hint = "increase the timeout; if the transactors have no majority, the read level ReadSession reads possibly stale data"
	}
	return e
}

// moveOn selects the next route after an error, and returns the pause before trying it.
func (c *call) moveOn(e *Error) (pause time.Duration, isNewRound bool) {
	if c.notBefore == nil {
		c.notBefore = map[*route]time.Time{}
	}
	delay := e.requestedDelay()
	c.notBefore[c.ticket.route] = time.Now().Add(delay + rand.N(delay/2+1))
	if isNewRound = c.pool.moveOn(&c.ticket, e); isNewRound {
		limit := min(minBackoff<<min(c.rounds, 10), maxBackoff)
		pause, c.rounds = limit/2+rand.N(limit/2), c.rounds+1
	}
	// A stream can outlive any number of additional routes.
	maps.DeleteFunc(c.notBefore, func(_ *route, at time.Time) bool { return time.Until(at) <= 0 })
	return max(pause, time.Until(c.notBefore[c.ticket.route])), isNewRound
}

func interrupted(cause error) *Error {
	if errors.Is(cause, context.Canceled) {
		return newError(KindInterrupted, Cancelled, "%w", cause)
	}
	return newError(KindInterrupted, DeadlineExceeded, "no response in time: %w", cause)
}
