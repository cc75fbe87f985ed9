package annals

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"google.golang.org/grpc"

	"annals.example/annals/internal/pb"
)

const liveMethod = "/annals.v1.LiveService/Live"

// A liveStream is what a session discards when its connection fails.
type liveStream struct {
	due      signal // there may be commands to send
	covered  uint64 // how many bases the client had seen at the start, all of which the updates include
	openedAt basis  // of the client

	// The commands that are not sent yet, guarded by the mutex of the session.
	subscribe   map[uint64]*Subscription
	unsubscribe []uint64

	// The update that is not complete yet. Only the goroutine of the session uses these.
	staged   map[*Subscription]stagedChange
	outcomes []*pb.LiveOutcome
}

type stagedChange struct {
	result      *result
	resumeToken []byte
	ended       bool
}

// run receives updates until the session ends.
func (s *Session) run() {
	call, reported := s.db.call(s.ctx, liveMethod, nil), Connecting
	defer call.close()
	report := func() {
		if state, err := s.State(); state != reported {
			reported = state
			s.onState(state, err)
		}
	}
	failed := func(e *Error, sent bool) {
		s.disconnected(e, sent)
		report()
	}
	for reported != Closed {
		var response pb.LiveResponse
		err := call.await(s.start, &response, failed)
		if err == nil {
			err = s.accept(&response)
		}
		if err != nil {
			s.finish(asError(err))
		}
		report()
	}
}

// start sends the requests of a new stream. A goroutine sends, so that updates are received meanwhile.
func (s *Session) start(sender grpc.ClientStream) error {
	stream, request := s.open()
	done := sender.Context().Done()
	go func() {
		// The receiver sees why sending failed.
		for request == nil || sender.SendMsg(request) == nil {
			select {
			case <-stream.due:
				request = s.commands(stream)
			case <-done:
				return
			}
		}
	}()
	return nil
}

// open returns a new stream and its first request, which restores the session.
func (s *Session) open() (*liveStream, *pb.LiveRequest) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	stream := &liveStream{
		due: newSignal(), covered: s.db.client.seen.count.Load(), openedAt: s.db.observed(),
		subscribe: map[uint64]*Subscription{}, staged: map[*Subscription]stagedChange{},
	}
	if s.state != Closed {
		s.stream = stream
	}
	open := &pb.LiveOpen{Database: s.db.value(), MinIntervalMs: uint32(s.minInterval.Milliseconds()), RowFormat: rowFormat}
	request := &pb.LiveRequest{Open: open, Subscribe: requests(s.subscriptions)}
	for _, w := range s.inFlight {
		request.Transactions = append(request.Transactions, &pb.LiveTransaction{TxId: w.id[:], Data: w.data, Resent: w.inDoubt})
		if w.inDoubt { // a restored database could not report the outcome
			open.Database.Incarnation = s.basis.incarnation
		}
	}
	s.admit(request)
	return stream, request
}

// commands returns the next request of a stream, or nil if there is nothing to send.
func (s *Session) commands(stream *liveStream) *pb.LiveRequest {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if stream != s.stream {
		return nil
	}
	request := &pb.LiveRequest{Unsubscribe: stream.unsubscribe, Subscribe: requests(stream.subscribe)}
	stream.unsubscribe = nil
	clear(stream.subscribe)
	seen := s.db.observed()
	isNews := seen.t != stream.openedAt.t || !bytes.Equal(seen.incarnation, stream.openedAt.incarnation)
	if len(request.Subscribe) > 0 && isNews && (s.state != Connected || bytes.Equal(seen.incarnation, s.basis.incarnation)) {
		request.AtLeastT = seen.t
	}
	if s.admit(request); len(request.Unsubscribe)+len(request.Subscribe)+len(request.Transactions) == 0 {
		return nil
	}
	return request
}

func requests(subscriptions map[uint64]*Subscription) []*pb.Subscription {
	return mapCells(slices.Sorted(maps.Keys(subscriptions)), func(id uint64) *pb.Subscription { return subscriptions[id].request() })
}

// disconnected discards the stream. If it was sent, only a LiveOutcome decides its transactions, whatever e is.
func (s *Session) disconnected(e *Error, sent bool) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.state == Closed {
		return
	}
	for _, w := range s.inFlight {
		w.inDoubt = w.inDoubt || sent
	}
	if s.stream, s.err = nil, e; s.state == Connected {
		s.state = Reconnecting
	}
}

// accept stages a response, and publishes the update if it is complete.
func (s *Session) accept(response *pb.LiveResponse) error {
	s.mutex.Lock()
	stream := s.stream
	s.mutex.Unlock()
	if stream == nil {
		return nil
	}
	var d decoder
	for _, change := range response.Changes {
		s.stage(stream, change, &d)
	}
	stream.outcomes = append(stream.outcomes, response.Outcomes...)
	if advance := response.Advance; advance != nil && d.err == nil {
		s.db.observeCovering(basisOf(advance), stream.covered)
		if s.publish(stream, basisOf(advance)) {
			s.Close()
		}
	}
	return d.err
}

func (s *Session) stage(stream *liveStream, change *pb.LiveChange, d *decoder) {
	s.mutex.Lock()
	sub := s.subscriptions[change.Id]
	if sub == nil {
		s.mutex.Unlock()
		return
	}
	base := cmp.Or(stream.staged[sub].result, sub.result, &result{})
	s.mutex.Unlock()
	if sub.message.GetPull() != nil {
		change.Header = pullHeader
	}
	switch {
	case len(change.Error) > 0:
		stream.staged[sub] = stagedChange{result: &result{err: fromEncodedStatus(change.Error, sub.sources)}, ended: change.Ended}
	case sub.message.GetScope() != nil:
		stream.staged[sub] = stagedChange{result: base.withDatoms(change, d), resumeToken: change.ResumeToken}
	default:
		stream.staged[sub] = stagedChange{result: base.withSplices(change, d), resumeToken: change.ResumeToken}
	}
}

// publish applies a complete update. Consumers need the mutex, so they see all of it or nothing. It returns true if
// the subscription that owns the session has ended.
func (s *Session) publish(stream *liveStream, at basis) (orphaned bool) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.state == Closed {
		return false
	}
	s.state, s.err, s.basis = Connected, nil, at
	for sub, change := range stream.staged {
		switch {
		case sub.err != nil:
		case change.ended:
			sub.end(change.result.err)
			orphaned = sub.ownsSession
		default:
			sub.result, sub.resumeToken = change.result, change.resumeToken
			sub.wake()
		}
	}
	for _, outcome := range stream.outcomes {
		s.deliver(outcome)
	}
	if len(s.waiting) > 0 {
		stream.due.set()
	}
	clear(stream.staged)
	stream.outcomes = nil
	return orphaned
}

func (s *Session) deliver(outcome *pb.LiveOutcome) {
	at := slices.IndexFunc(s.inFlight, func(w *write) bool { return bytes.Equal(w.id[:], outcome.TxId) })
	if at < 0 {
		return
	}
	if w := s.inFlight[at]; outcome.GetCommitted() != nil {
		w.outcome <- writeOutcome{report: outcome.GetCommitted()}
	} else {
		rejection := fromEncodedStatus(outcome.GetRejected(), transactionTexts(w.data))
		s.db.observeError(rejection)
		w.outcome <- writeOutcome{err: rejection}
	}
	s.inFlight = slices.Delete(s.inFlight, at, at+1)
}
