package annals

import (
	"context"
	"iter"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"annals.example/annals/internal/pb"
)

const (
	transactStream = "TransactService/TransactStream"

	maxInFlight      = 1024
	maxBytesInFlight = 8 << 20
)

// Pipeline commits transactions in order, many in flight at once, and yields their reports in the same order. Each
// element of transactions is the list of forms for one transaction. It reads up to 1,024 elements ahead of the
// reports, so transactions must not wait for a report.
//
// An error is the last element, and refers to the first transaction without a report. If that one was rejected, no
// later one is applied. After [UnknownOutcome], or if the loop is left early, those without a report may be committed.
func (db *Database) Pipeline(ctx context.Context, transactions iter.Seq[[]any]) iter.Seq2[*Report, error] {
	return func(yield func(*Report, error) bool) {
		p := pipeline{db: db, call: db.call(ctx, transactStream, nil)}
		defer p.call.close()
		deliver := func() bool {
			report, err := p.receive()
			return yield(report, err) && err == nil
		}
		var unsent error
		for forms := range transactions {
			if unsent = p.send(forms); unsent != nil {
				break
			}
			for len(p.pending) >= maxInFlight || p.bytes >= maxBytesInFlight {
				if !deliver() {
					return
				}
			}
		}
		for len(p.pending) > 0 {
			if !deliver() {
				return
			}
		}
		if unsent != nil {
			yield(nil, unsent)
		}
	}
}

type pipeline struct {
	db      *Database
	call    *call
	pending []*pb.StreamedTransaction    // without a report, oldest first
	bytes   int                          // of pending
	outbox  chan *pb.StreamedTransaction // of the current stream; has room for all of pending
}

func (p *pipeline) send(forms []any) error {
	data, err := p.db.writable(forms)
	if err != nil {
		return err
	}
	id, err := uuid.NewV7()
	if err != nil {
		return err
	}
	transaction := &pb.StreamedTransaction{TxId: id[:], Data: data}
	// A failure on the stream would be attributed to the oldest pending transaction.
	encoded, err := proto.Marshal(transaction)
	if err != nil {
		return invalid("%w", err)
	}
	p.pending, p.bytes = append(p.pending, transaction), p.bytes+len(encoded)
	if p.call.stream != nil {
		p.outbox <- transaction
	}
	return nil
}

func (p *pipeline) receive() (*Report, error) {
	oldest := p.pending[0]
	p.call.sources = transactionTexts(oldest.Data)
	var response pb.TransactStreamResponse
	if err := p.call.receive(p.start, &response, func() bool { return true }); err != nil {
		return nil, p.call.outcome(err, uuid.UUID(oldest.TxId))
	}
	p.pending[0] = nil
	p.pending, p.bytes = p.pending[1:], p.bytes-proto.Size(oldest)
	return p.db.committed(response.Committed.GetReport())
}

// start sends everything pending on a new stream. A goroutine sends, because the server stops reading while its
// responses are unread.
func (p *pipeline) start(stream grpc.ClientStream) error {
	outbox := make(chan *pb.StreamedTransaction, maxInFlight)
	for _, transaction := range p.pending {
		outbox <- transaction
	}
	p.outbox = outbox
	start := &pb.TransactStreamStart{Database: p.db.name, AnswerBytes: maxMessageBytes}
	request, done := &pb.TransactStreamRequest{Request: &pb.TransactStreamRequest_Start{Start: start}}, stream.Context().Done()
	go func() {
		// The receiver sees why sending failed.
		for stream.SendMsg(request) == nil {
			select {
			case next := <-outbox:
				request = &pb.TransactStreamRequest{Request: &pb.TransactStreamRequest_Transaction{Transaction: next}}
			case <-done:
				return
			}
		}
	}()
	return nil
}
