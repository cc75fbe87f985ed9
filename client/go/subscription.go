package annals

import (
	"context"
	"errors"
	"iter"

	"google.golang.org/protobuf/proto"

	"annals.example/annals/internal/pb"
)

// A Subscription is a query, a pull or a scope whose result follows the database. It has one consumer, and changes
// that the consumer has not read yet are coalesced. Errors in its arguments are reported when it is read.
type Subscription struct {
	session     *Session
	ownsSession bool
	message     *pb.Subscription // without a resume token
	sources     texts
	loaded      chan struct{} // closed once there is a result or an error
	changed     signal

	// Guarded by the mutex of the session.
	result      *result
	received    *result // in the consumer's latest snapshot
	resumeToken []byte
	err         error // why it has ended
}

// errClosed ends a subscription whose consumer has asked for that.
var errClosed = newError(KindInterrupted, Cancelled, "the subscription or its session is closed")

// Subscribe subscribes to a query, on a session of its own that ends with the subscription or the context.
func (db *Database) Subscribe(ctx context.Context, query string, args ...any) *Subscription {
	session := db.newSession(ctx)
	sub := session.Subscribe(query, args...)
	if sub.ownsSession = true; sub.err == nil {
		go session.run()
	} else {
		session.Close()
	}
	return sub
}

// Subscribe subscribes to a query. The arguments are those of [Database.Query].
func (s *Session) Subscribe(query string, args ...any) *Subscription {
	request, sources, err := s.db.queryRequest(query, args)
	subject := &pb.LiveQuery{Query: query, Inputs: request.GetInputs()}
	return s.add(&pb.Subscription{Subject: &pb.Subscription_Query{Query: subject}}, sources, err)
}

// SubscribePull subscribes to a pull, which has a row per entity. An entity is an id, a [Keyword] or a [Lookup].
func (s *Session) SubscribePull(pattern string, entities ...any) *Subscription {
	subject := &pb.LivePull{Pattern: pattern, Entities: make([]*pb.EntityRef, len(entities))}
	var err error
	for i := 0; i < len(entities) && err == nil; i++ {
		subject.Entities[i], err = encodeEntity(entities[i])
	}
	return s.add(&pb.Subscription{Subject: &pb.Subscription_Pull{Pull: subject}}, texts{{"pattern", pattern}}, err)
}

// SubscribeScope subscribes to all datoms of the entities that a query finds, and of those that the pull pattern
// reaches from them. The pattern may be empty.
func (s *Session) SubscribeScope(query, pattern string, args ...any) *Subscription {
	request, sources, err := s.db.queryRequest(query, args)
	if err == nil {
		sources = append(sources, textField{"pattern", pattern})
	}
	subject := &pb.LiveScope{Query: query, Inputs: request.GetInputs(), Pattern: pattern}
	return s.add(&pb.Subscription{Subject: &pb.Subscription_Scope{Scope: subject}}, sources, err)
}

func (s *Session) add(message *pb.Subscription, sources texts, err error) *Subscription {
	sub := &Subscription{session: s, message: message, sources: sources, loaded: make(chan struct{}), changed: newSignal()}
	if err == nil {
		_, err = encodedSize(message)
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if err == nil && s.state == Closed {
		err = s.err
	}
	if sub.err = err; err != nil {
		sub.wake()
		return sub
	}
	s.lastID++
	message.Id, s.subscriptions[s.lastID] = s.lastID, sub
	if s.stream != nil {
		s.stream.subscribe[message.Id] = sub
		s.stream.due.set()
	}
	return sub
}

// Next returns the first snapshot, or waits until the result differs from the previous one. If the context ends first,
// the subscription continues. Any other error is final.
func (sub *Subscription) Next(ctx context.Context) (*Snapshot, error) {
	for s := sub.session; ; {
		s.mutex.Lock()
		t, previous, current, err := s.basis.t, sub.received, sub.result, sub.err
		sub.received = current
		s.mutex.Unlock()
		if current != previous && err != error(errClosed) {
			if snapshot := newSnapshot(t, previous, current); previous == nil || snapshot.differs() {
				return snapshot, nil
			}
		}
		if err != nil {
			return nil, err
		}
		select {
		case <-sub.changed:
		case <-ctx.Done():
			return nil, interrupted(ctx.Err())
		}
	}
}

// All iterates over the snapshots. An error is the last element. Leaving the loop closes the subscription, and closing
// the subscription or its session ends the loop.
func (sub *Subscription) All(ctx context.Context) iter.Seq2[*Snapshot, error] {
	return func(yield func(*Snapshot, error) bool) {
		defer sub.Close()
		for {
			snapshot, err := sub.Next(ctx)
			if errors.Is(err, errClosed) || !yield(snapshot, err) || err != nil {
				return
			}
		}
	}
}

// Close unsubscribes. It may be called more than once, and from any goroutine.
func (sub *Subscription) Close() { sub.unsubscribe(errClosed) }

func (sub *Subscription) unsubscribe(cause error) {
	if sub.ownsSession {
		defer sub.session.Close()
	}
	s, id := sub.session, sub.message.Id
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if stream := s.stream; stream != nil && s.subscriptions[id] != nil {
		if stream.subscribe[id] == nil {
			stream.unsubscribe = append(stream.unsubscribe, id)
			stream.due.set()
		}
		delete(stream.subscribe, id)
	}
	sub.result, sub.received = nil, nil
	sub.end(cause)
}

// Current returns a snapshot of each subscription, all at one basis. It waits only for their first results, and does
// not affect their next snapshots.
func (s *Session) Current(ctx context.Context, subscriptions ...*Subscription) ([]*Snapshot, error) {
	ctx, cancel := context.WithTimeout(ctx, s.db.timeout)
	defer cancel()
	for _, sub := range subscriptions {
		if sub.session != s {
			return nil, invalid("the subscription belongs to another session")
		}
		select {
		case <-sub.loaded:
		case <-ctx.Done():
			return nil, interrupted(ctx.Err())
		}
	}
	var err error
	s.mutex.Lock()
	t, pairs := s.basis.t, mapCells(subscriptions, func(sub *Subscription) [2]*result {
		if sub.err != nil {
			err = sub.err
		}
		return [2]*result{sub.received, sub.result}
	})
	s.mutex.Unlock()
	if err != nil {
		return nil, err
	}
	return mapCells(pairs, func(pair [2]*result) *Snapshot { return newSnapshot(t, pair[0], pair[1]) }), nil
}

// end removes the subscription. The caller holds the mutex, as for wake and request.
func (sub *Subscription) end(err error) {
	delete(sub.session.subscriptions, sub.message.Id)
	sub.err = err
	sub.wake()
}

func (sub *Subscription) wake() {
	select {
	case <-sub.loaded:
	default:
		close(sub.loaded)
	}
	sub.changed.set()
}

func (sub *Subscription) request() *pb.Subscription {
	return &pb.Subscription{Id: sub.message.Id, Subject: sub.message.Subject, ResumeToken: sub.resumeToken}
}

// encodedSize rejects a message that cannot be sent, such as one with invalid UTF-8, before it fails a shared stream.
func encodedSize(message proto.Message) (int, error) {
	encoded, err := proto.Marshal(message)
	if err != nil {
		return 0, invalid("%w", err)
	}
	return len(encoded), nil
}

// A signal wakes one goroutine, or else the next one that waits.
type signal chan struct{}

func newSignal() signal { return make(signal, 1) }

func (s signal) set() {
	select {
	case s <- struct{}{}:
	default:
	}
}
