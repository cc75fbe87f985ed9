package annals

import (
	"context"
	"iter"

	"github.com/google/uuid"
	"google.golang.org/grpc"

	"annals.example/annals/internal/pb"
)

const (
	transactStream = "/annals.v1.TransactService/TransactStream"

	// A transaction takes a slot for each slotBytes of its size, from the time it is read until its report.
	maxInFlight = 1024
	slotBytes   = 8 << 10
)

// Pipeline commits transactions in order, as the source produces them, and yields their reports in the same order. Each
// element of transactions is the list of forms for one transaction. Up to 1,024 or 8 MiB are in flight at once.
//
// The source runs on another goroutine, so it may be slow or endless, or wait for a report. After an error, or if the
// loop is left early, that goroutine ends when the source produces its next element, which is not sent.
//
// An error is the last element, and refers to the first transaction without a report. If that one was rejected, no
// later one is applied. After [UnknownOutcome], or if the loop is left early, those without a report may be committed.
func (db *Database) Pipeline(ctx context.Context, transactions iter.Seq[[]any]) iter.Seq2[*Report, error] {
	return func(yield func(*Report, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		p := pipeline{
			db: db, call: db.call(ctx, transactStream, nil),
			slots: make(chan struct{}, maxInFlight), queue: make(chan element, maxInFlight+1),
		}
		p.call.onDoubt = p.markResent
		defer p.call.close()
		enclosing := enclosingScopes(ctx)
		go p.read(ctx, transactions)
		for p.send(ctx); len(p.pending) > 0; p.send(ctx) {
			if report, err := enclosing.committing(p.receive); !yield(report, err) || err != nil {
				return
			}
		}
		if p.last.panicked != nil {
			panic(p.last.panicked)
		}
		if p.last.err != nil {
			yield(nil, p.last.err)
		}
	}
}

type pipeline struct {
	db    *Database
	call  *call
	slots chan struct{} // those in use
	queue chan element  // from the source; has room for every slot and the last element

	last    *element                     // set once the source has ended
	pending []element                    // without a report, oldest first
	outbox  chan *pb.StreamedTransaction // of the current stream; has room for all of pending
}

// An element is a transaction from the source or, without one, the reason why the source ended.
type element struct {
	transaction *pb.StreamedTransaction
	slots       int
	err         error
	panicked    any
}

// read queues the transactions of the source, and then a last element.
func (p *pipeline) read(ctx context.Context, transactions iter.Seq[[]any]) {
	var last element
	defer func() {
		last.panicked = recover()
		p.queue <- last
	}()
	for forms := range transactions {
		if last.err = p.enqueue(ctx, forms); last.err != nil {
			return
		}
	}
}

func (p *pipeline) enqueue(ctx context.Context, forms []any) error {
	if ctx.Err() != nil {
		return interrupted(ctx.Err())
	}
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
	size, err := encodedSize(transaction)
	if err != nil {
		return err
	}
	slots := min(1+size/slotBytes, maxInFlight)
	for range slots {
		select {
		case p.slots <- struct{}{}:
		case <-ctx.Done():
			return interrupted(ctx.Err())
		}
	}
	p.queue <- element{transaction: transaction, slots: slots}
	return nil
}

// send sends what is queued. If no report is outstanding, it first waits for the source.
func (p *pipeline) send(ctx context.Context) {
	for p.last == nil && (len(p.pending) == 0 || len(p.queue) > 0) {
		select {
		case next := <-p.queue:
			if next.transaction == nil {
				p.last = &next
				return
			}
			p.pending = append(p.pending, next)
			if p.call.stream != nil {
				p.outbox <- next.transaction
			}
		case <-ctx.Done():
			p.last = &element{err: interrupted(ctx.Err())}
		}
	}
}

func (p *pipeline) receive() (*Report, error) {
	oldest := p.pending[0]
	p.call.sources = transactionTexts(oldest.transaction.Data)
	var response pb.TransactStreamResponse
	if err := p.call.receive(p.start, &response, func() bool { return true }); err != nil {
		return nil, p.db.client.unknownIDs.outcome(err, uuid.UUID(oldest.transaction.TxId), p.pending[0].transaction.Resent)
	}
	p.pending[0] = element{}
	p.pending = p.pending[1:]
	for range oldest.slots {
		<-p.slots
	}
	return p.db.committed(response.Committed.GetReport(), 0)
}

// markResent replaces the pending transactions, because the sender of the failed stream may still be reading them.
func (p *pipeline) markResent() {
	for at, sent := range p.pending {
		p.pending[at].transaction = &pb.StreamedTransaction{TxId: sent.transaction.TxId, Data: sent.transaction.Data, Resent: true}
	}
}

// start sends everything pending on a new stream. A goroutine sends, because the server stops reading while its
// responses are unread.
func (p *pipeline) start(stream grpc.ClientStream) error {
	outbox := make(chan *pb.StreamedTransaction, maxInFlight)
	for _, unanswered := range p.pending {
		outbox <- unanswered.transaction
	}
	p.outbox = outbox
	start := &pb.TransactStreamStart{Database: p.db.name, OmitDatoms: p.db.omitDatoms, AnswerBytes: maxMessageBytes}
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
