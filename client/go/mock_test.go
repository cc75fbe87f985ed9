package annals

import (
	"net"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"

	"annals.example/annals/internal/pb"
)

// A reply scripts one call: the server sends each message, calls each function, and ends the call at an error.
type reply []any

// A mock is a server that responds to Read and Transact from a script, and records the requests.
type mock struct {
	db      *Database
	reads   chan *pb.QueryRequest
	commits chan *pb.TransactRequest
}

var (
	conflictStatus = statusOf(KindConflict, TxConflict)
	brokenStatus   = status.Error(codes.Unavailable, "broken")
	committedReply = reply{&pb.TransactResponse{Report: &pb.TransactionReport{Incarnation: incarnation, T: 5}, Replayed: true}}
)

func statusOf(kind Kind, code Code, details ...protoadapt.MessageV1) error {
	return statusWith(code, map[string]string{"anomaly": string(kind)}, details...)
}

// finalStatusOf is the writer's rejection of a resent transaction.
func finalStatusOf(kind Kind, code Code) error {
	return statusWith(code, map[string]string{"anomaly": string(kind), "final": "true"})
}

func statusWith(code Code, facts map[string]string, details ...protoadapt.MessageV1) error {
	info := &errdetails.ErrorInfo{Domain: "annals", Reason: string(code), Metadata: facts}
	detailed, _ := status.New(codes.Aborted, "scripted").WithDetails(append(details, info)...)
	wire := detailed.Proto()
	for i := range details {
		wire.Details[i].TypeUrl = "type.googleapis.com/annals.v1.ErrorDetail"
	}
	return status.ErrorProto(wire)
}

// rowsAt returns a result with two chunks, whose rows are its basis t.
func rowsAt(t uint64, token string) reply {
	header, chunk := &pb.ResultHeader{Incarnation: incarnation, BasisT: t, Columns: []*pb.ColumnInfo{{Name: "?t"}}}, chunkOf([][]any{{t}})
	chunk.ResumeToken = []byte("resume")
	return reply{
		&pb.ReadResponse{Message: &pb.ReadResponse_Header{Header: header}},
		&pb.ReadResponse{Message: &pb.ReadResponse_Chunk{Chunk: chunk}},
		&pb.ReadResponse{Message: &pb.ReadResponse_Chunk{Chunk: chunk}},
		&pb.ReadResponse{Message: &pb.ReadResponse_Trailer{Trailer: &pb.ResultTrailer{TransactionToken: []byte(token)}}},
	}
}

func newMock(t *testing.T, replies ...reply) *mock {
	m := &mock{reads: make(chan *pb.QueryRequest, 100), commits: make(chan *pb.TransactRequest, 100)}
	script := make(chan reply, len(replies))
	for _, r := range replies {
		script <- r
	}
	close(script)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		return m.serve(stream, <-script)
	}))
	healthpb.RegisterHealthServer(server, health.NewServer())
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	same(t, "error", err, nil)
	go server.Serve(listener)
	m.db = offlineDatabase(plainEndpoint(listener))
	t.Cleanup(func() {
		m.db.client.Close()
		server.Stop()
		same(t, "unused replies", len(script), 0)
	})
	return m
}

func plainEndpoint(listener net.Listener) *endpoint {
	return &endpoint{address: listener.Addr().String(), credentials: insecure.NewCredentials()}
}

func (m *mock) serve(stream grpc.ServerStream, messages reply) error {
	if messages == nil {
		return status.Error(codes.FailedPrecondition, "unexpected call")
	}
	if method, _ := grpc.MethodFromServerStream(stream); method == transactMethod {
		request := &pb.TransactRequest{}
		_ = stream.RecvMsg(request)
		m.commits <- request
	} else if method == liveMethod { // replies once a transaction is in flight
		var request pb.LiveRequest
		for len(request.Transactions) == 0 && stream.RecvMsg(&request) == nil {
		}
	} else {
		request := &pb.ReadRequest{}
		_ = stream.RecvMsg(request)
		m.reads <- request.GetQuery()
	}
	for _, message := range messages {
		if err, ok := message.(error); ok {
			return err
		}
		if action, ok := message.(func(grpc.ServerStream)); ok {
			action(stream)
			continue
		}
		_ = stream.SendMsg(message)
	}
	return nil
}
