package annals

import (
	"io"

	"google.golang.org/grpc"

	"annals.example/annals/internal/pb"
)

const readChunkMethod = "/annals.v1.QueryService/ReadChunk"

// readWhole asks for a result that is probably small with a unary call, and sets c.stream unless it has more chunks.
// An unread stream can block the connection of a balancer to its server, so deploy/haproxy.cfg pays for a new connection
// for each. Unary calls reuse theirs.
func (c *call) readWhole(query *pb.QueryRequest) error {
	var response pb.ReadChunkResponse
	request := &pb.ReadChunkRequest{Request: &pb.ReadChunkRequest_Query{Query: query}}
	sent, err := c.invokeSeparately(readChunkMethod, request, &response)
	switch {
	case err != nil && sent:
		c.stream = &replay{err: err}
	case err == nil && response.Trailer != nil:
		c.stream = &wholeResult{rest: []*pb.ReadResponse{
			{Message: &pb.ReadResponse_Header{Header: response.Header}},
			{Message: &pb.ReadResponse_Chunk{Chunk: response.Chunk}},
			{Message: &pb.ReadResponse_Trailer{Trailer: response.Trailer}},
		}}
	case err == nil: // the query runs again as a stream, and the server keeps an unused cursor for a while
		c.pool.largeQueries.find(hashQuery(query.GetQuery())).set(true)
	}
	return err
}

// A wholeResult presents the response of ReadChunk as the stream of Read.
type wholeResult struct {
	grpc.ClientStream
	rest []*pb.ReadResponse
}

func (w *wholeResult) RecvMsg(message any) error {
	if len(w.rest) == 0 {
		return io.EOF
	}
	message.(*pb.ReadResponse).Message, w.rest = w.rest[0].Message, w.rest[1:]
	return nil
}
