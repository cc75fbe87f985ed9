package annals

import (
	"context"
	"io"
	"runtime"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"annals.example/annals/internal/pb"
)

const (
	multiplexMethod = "/annals.v1.MultiplexService/Multiplex"
	maxSharedCalls  = 128       // a server runs no more on one connection
	maxBatchBytes   = 128 << 10 // a message takes no more calls beyond this size
	callBytes       = 200       // the most that a call adds to its request
)

// lostOutcome stands for the outcome of a call whose stream has failed.
var lostOutcome = &pb.MultiplexedOutcome{}

// A sharedStream is one Multiplex call. It takes calls from the server's first response until it is retired.
type sharedStream struct {
	authorization string
	changed       chan struct{} // wakes the sender
	aged          chan struct{} // closed at agesAt, unless the stream has ended

	// These are set before the stream takes a call.
	connection *connection
	agesAt     time.Time

	mutex              sync.Mutex
	confirmed, retired bool
	numbered           uint64
	waiting            map[uint64]chan *pb.MultiplexedOutcome
	unsent             []*pb.MultiplexedCall
	cancelled          []uint64
}

func newSharedStream(authorization string) *sharedStream {
	return &sharedStream{
		authorization: authorization, changed: make(chan struct{}, 1), aged: make(chan struct{}),
		waiting: map[uint64]chan *pb.MultiplexedOutcome{},
	}
}

// call returns the outcome of a call, nil if it has not started, or a gRPC status.
func (s *sharedStream) call(ctx context.Context, deadline time.Time, message *pb.MultiplexedCall) (*pb.MultiplexedOutcome, error) {
	var done chan *pb.MultiplexedOutcome
	s.update(func() {
		if s.confirmed && !s.retired && len(s.waiting) < maxSharedCalls {
			s.numbered++
			message.Number, done = s.numbered, make(chan *pb.MultiplexedOutcome, 1)
			s.waiting[s.numbered], s.unsent = done, append(s.unsent, message)
		}
	})
	if done == nil {
		return nil, nil
	}
	outcome, err := s.await(ctx, deadline, done)
	if outcome == lostOutcome {
		return nil, status.Error(codes.Unavailable, "the shared stream ended early")
	} else if err == nil {
		return outcome, nil
	}
	s.update(func() {
		delete(s.waiting, message.Number)
		s.cancelled = append(s.cancelled, message.Number)
	})
	return nil, status.FromContextError(err).Err()
}

// await waits for an outcome. Most calls need no timer, because they end before the stream has aged.
func (s *sharedStream) await(ctx context.Context, deadline time.Time, done chan *pb.MultiplexedOutcome) (*pb.MultiplexedOutcome, error) {
	if deadline.After(s.agesAt) {
		select {
		case outcome := <-done:
			return outcome, nil
		case <-s.aged:
		case <-ctx.Done():
		}
	}
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case outcome := <-done:
		return outcome, nil
	case <-timer.C:
		return nil, context.DeadlineExceeded
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// load returns the number of running calls, and whether the stream takes more. The stream may be nil.
func (s *sharedStream) load() (calls int, isOpen bool) {
	if s == nil {
		return 0, false
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return len(s.waiting), s.confirmed && !s.retired
}

func (s *sharedStream) retire() { s.update(func() { s.retired = true }) }

// update changes the state, and wakes the sender if it has something to do.
func (s *sharedStream) update(change func()) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if change(); len(s.unsent) > 0 || len(s.cancelled) > 0 || s.retired && len(s.waiting) == 0 {
		select {
		case s.changed <- struct{}{}:
		default:
		}
	}
}

// run opens the stream, delivers its outcomes, and returns why it has ended.
func (s *sharedStream) run(connection *connection) (err error) {
	s.connection, s.agesAt = connection, time.Now().Add(sharedLifetime)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer time.AfterFunc(sharedLifetime, func() {
		s.retire()
		close(s.aged)
	}).Stop()
	defer s.update(func() {
		for number, done := range s.waiting {
			if isSent := len(s.unsent) == 0 || number < s.unsent[0].Number; isSent && err != io.EOF {
				done <- lostOutcome
			}
			close(done)
		}
		s.retired, s.waiting, s.unsent = true, nil, nil
	})
	if s.authorization != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "authorization", s.authorization)
	}
	opening := time.AfterFunc(connectTimeout, cancel)
	stream, err := connection.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, multiplexMethod)
	if opening.Stop(); err != nil {
		return err
	}
	go func() {
		s.send(stream)
		time.AfterFunc(sharedLifetime, cancel) // if the server does not end it
	}()
	for {
		var response pb.MultiplexResponse
		if err := stream.RecvMsg(&response); err != nil {
			return err
		}
		s.update(func() {
			s.confirmed = true
			for _, outcome := range response.Outcomes {
				if done := s.waiting[outcome.Number]; done != nil {
					delete(s.waiting, outcome.Number)
					done <- outcome
				}
			}
		})
	}
}

// send sends calls and cancellations until the stream fails, or is retired and has no calls left.
func (s *sharedStream) send(stream grpc.ClientStream) {
	for isLast := false; !isLast; {
		<-s.changed
		runtime.Gosched() // the callers of the latest outcomes are about to add calls
		request := &pb.MultiplexRequest{}
		s.update(func() {
			count := 0
			for bytes := 0; count < len(s.unsent) && bytes < maxBatchBytes; count++ {
				bytes += callBytes + len(s.unsent[count].Request)
			}
			if request.Calls, s.unsent = s.unsent[:count], s.unsent[count:]; len(s.unsent) == 0 {
				request.Cancelled, s.cancelled = s.cancelled, nil
				isLast = s.retired && len(s.waiting) == 0
			}
		})
		if len(request.Calls)+len(request.Cancelled) > 0 && stream.SendMsg(request) != nil {
			return
		}
	}
	_ = stream.CloseSend() // RecvMsg reports failures
}
