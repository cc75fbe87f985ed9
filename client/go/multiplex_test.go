package annals

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"annals.example/annals/internal/pb"
)

// The server under test is not optimized.
func init() { maxShortQueryTime = time.Second }

// MultiplexedCalls returns the number of calls on the latest shared stream.
func MultiplexedCalls(db *Database) (calls uint64) {
	m := &routesOf(db)[0].multiplexers[0]
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if s := m.stream; s != nil {
		s.update(func() { calls = s.numbered })
	}
	return calls
}

// sharing returns a client of a server that denies separate calls, and passes each shared stream with a call to serve.
func sharing(t *testing.T, serve func(grpc.ServerStream, *pb.MultiplexedCall) error) (db *Database, served *atomic.Bool) {
	served = &atomic.Bool{}
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		if method, _ := grpc.MethodFromServerStream(stream); method != multiplexMethod {
			return statusOf(KindForbidden, RoleMissing)
		}
		if serve == nil {
			served.Store(true)
			return status.Error(codes.Unimplemented, "")
		}
		var request pb.MultiplexRequest
		if stream.SendMsg(&pb.MultiplexResponse{}) != nil || stream.RecvMsg(&request) != nil {
			return nil
		}
		served.Store(true)
		return serve(stream, request.Calls[0])
	}))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	is(t, err, nil)
	go server.Serve(listener)
	db = offlineDatabase(plainEndpoint(listener))
	t.Cleanup(func() {
		db.client.Close()
		server.Stop()
	})
	db.client.pool.multiplexes = true
	return db, served
}

func transactUntil(ctx context.Context, db *Database, served *atomic.Bool) (err error) {
	for range 100_000 {
		if _, err = db.Transact(ctx); served.Load() {
			return err
		}
	}
	return io.ErrNoProgress
}

func TestASharedStreamReportsWhetherATransactionMayHaveCommitted(t *testing.T) {
	committed, _ := proto.Marshal(committedReply[0].(proto.Message))
	conflict, _ := proto.Marshal(status.Convert(conflictStatus).Proto())
	for _, c := range []struct {
		outcome   *pb.MultiplexedOutcome
		end, want error
	}{
		{outcome: &pb.MultiplexedOutcome{Responses: [][]byte{committed}}},
		{outcome: &pb.MultiplexedOutcome{Status: conflict}, want: TxConflict},
		{outcome: &pb.MultiplexedOutcome{TooLarge: true}, want: UnknownOutcome},
		{outcome: &pb.MultiplexedOutcome{Declined: true}, want: RoleMissing},
		{end: brokenStatus, want: UnknownOutcome},
		{want: RoleMissing},
	} {
		db, served := sharing(t, func(stream grpc.ServerStream, call *pb.MultiplexedCall) error {
			if c.outcome == nil {
				return c.end
			}
			c.outcome.Number = call.Number
			return stream.SendMsg(&pb.MultiplexResponse{Outcomes: []*pb.MultiplexedOutcome{c.outcome}})
		})
		is(t, transactUntil(background, db, served), c.want)
	}
}

func TestASharedStreamCancelsACallOnTheServer(t *testing.T) {
	ctx, cancel := context.WithCancel(background)
	cancelled := make(chan []uint64)
	db, served := sharing(t, func(stream grpc.ServerStream, _ *pb.MultiplexedCall) error {
		cancel()
		var request pb.MultiplexRequest
		err := stream.RecvMsg(&request)
		cancelled <- request.Cancelled
		return err
	})
	err := transactUntil(ctx, db, served)
	is(t, err, UnknownOutcome)
	is(t, err, context.Canceled)
	same(t, "cancelled", <-cancelled, []uint64{1})
}

func TestACallOnASharedStreamTimesOutBeforeOrAfterTheStreamHasAged(t *testing.T) {
	for _, timeout := range []time.Duration{sharedLifetime / 4, sharedLifetime + 100*time.Millisecond} {
		db, served := sharing(t, func(stream grpc.ServerStream, _ *pb.MultiplexedCall) error {
			return stream.RecvMsg(&pb.MultiplexRequest{}) // waits for the cancellation
		})
		err := transactUntil(background, db.WithTimeout(timeout), served)
		is(t, err, UnknownOutcome)
		is(t, err, context.DeadlineExceeded)
	}
}

func TestASharedStreamCarriesTheAccessKeyInsteadOfTheHeaderOfTheContext(t *testing.T) {
	var sent atomic.Value
	db, served := sharing(t, func(stream grpc.ServerStream, _ *pb.MultiplexedCall) error {
		sent.Store(metadata.ValueFromIncomingContext(stream.Context(), "authorization"))
		return brokenStatus
	})
	db.client.pool.accessKey, _ = fixedKey("key", "the test")
	is(t, transactUntil(metadata.AppendToOutgoingContext(background, "authorization", "other"), db, served), UnknownOutcome)
	same(t, "header", sent.Load(), any([]string{"Bearer key"}))
}

func TestNoCallIsSentOnASharedStreamToAServerWithoutMultiplex(t *testing.T) {
	db, served := sharing(t, nil)
	is(t, transactUntil(background, db, served), RoleMissing)
	is(t, transactUntil(background, db, served), RoleMissing)
	same(t, "multiplexed calls", MultiplexedCalls(db), uint64(0))
}

func TestASharedStreamCarriesNoCallWithOtherHeaders(t *testing.T) {
	db, served := sharing(t, func(stream grpc.ServerStream, call *pb.MultiplexedCall) (err error) {
		for request := (&pb.MultiplexRequest{Calls: []*pb.MultiplexedCall{call}}); err == nil; err = stream.RecvMsg(request) {
			_ = stream.SendMsg(&pb.MultiplexResponse{Outcomes: []*pb.MultiplexedOutcome{{Number: request.Calls[0].Number, TooLarge: true}}})
		}
		return nil
	})
	is(t, transactUntil(background, db, served), UnknownOutcome)
	for _, header := range []string{"authorization", "x-route"} {
		_, err := db.Transact(metadata.AppendToOutgoingContext(background, header, "other"))
		is(t, err, RoleMissing)
	}
}

func TestASecondSharedStreamTakesCallsOnlyFromACrowdedOne(t *testing.T) {
	for _, c := range []struct {
		running    [2]uint64
		secondOpen bool
		want       int
	}{
		{[2]uint64{crowdedCalls - 1, 0}, true, 0},
		{[2]uint64{crowdedCalls, 0}, true, 1},
		{[2]uint64{crowdedCalls, 0}, false, 0},
		{[2]uint64{crowdedCalls, crowdedCalls}, true, 0},
	} {
		e := &route{}
		for at, running := range c.running {
			stream := newSharedStream("")
			stream.confirmed = at == 0 || c.secondOpen
			for number := range running {
				stream.waiting[number] = nil
			}
			e.multiplexers[at].stream = stream
		}
		same(t, "the expected stream", new(pool).sharedStream(e, "") == e.multiplexers[c.want].stream, true)
	}
}
