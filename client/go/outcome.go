package annals

import (
	"slices"
	"sync"

	"github.com/google/uuid"
)

// This file decides whether the error of a write is a rejection. The rule is in docs/contract.md, under "Unknown
// outcomes".

const maxUnknownIDs = 1024

// unknownIDs has the latest transactions whose outcome the client has reported as unknown. A call with such an id
// counts as resent.
type unknownIDs struct {
	mutex sync.Mutex
	ids   []uuid.UUID // oldest first
}

// isUnanswered reports whether an attempt that was sent can take effect although it has ended with e.
func (c *call) isUnanswered(e *Error) bool {
	switch {
	case !e.isFromAnnals, e.Code == UnknownOutcome, e.Code == DeadlineExceeded:
		return true
	case e.Code == Cancelled:
		return e.Details["cancelled-by"] == ""
	}
	// A server can end a stream regardless of its transactions, such as at shutdown or when the credential expires.
	return c.lease.isPipeline && (e.Kind == KindUnavailable || c.responded && e.Code == Unauthenticated)
}

// rejectsStream reports whether a live stream that ends with e before its first response has applied nothing. With any
// other kind, the server may have started on the transactions, and then failed for a reason of its own.
func (e *Error) rejectsStream() bool {
	return e.isFromAnnals && slices.Contains([]Kind{KindIncorrect, KindForbidden, KindNotFound, KindUnsupported}, e.Kind)
}

// isFinal reports whether the writer has made sure that no attempt of the transaction can commit.
func (e *Error) isFinal() bool { return e.Details["final"] == "true" }

// outcome returns the error that the caller of a failed transaction sees.
func (u *unknownIDs) outcome(err error, id uuid.UUID, inDoubt bool) *Error {
	e := asError(err)
	if !inDoubt || e.isFinal() {
		return e
	}
	u.add(id)
	unknown := unknownOutcome("transaction "+id.String(), e)
	unknown.Details = map[string]string{"tx-id": id.String()}
	return unknown.withHint("send it again under the same id with TransactWithID")
}

// catalogOutcome returns the error that the caller sees if creating or deleting a database has failed.
func (c *call) catalogOutcome(err error) error {
	if !c.inDoubt {
		return err
	}
	return unknownOutcome("the change", asError(err)).withHint("list the databases to learn the outcome")
}

func unknownOutcome(write string, e *Error) *Error {
	reason := e.Message
	if e.Code != UnknownOutcome {
		reason = string(e.Code) + ": " + reason
	}
	unknown := newError(KindUnavailable, UnknownOutcome, "%s may have been committed: %s", write, reason)
	unknown.cause, unknown.RequestID = e.cause, e.RequestID
	return unknown
}

func (u *unknownIDs) contains(id uuid.UUID) bool {
	u.mutex.Lock()
	defer u.mutex.Unlock()
	return slices.Contains(u.ids, id)
}

func (u *unknownIDs) add(id uuid.UUID) {
	u.mutex.Lock()
	defer u.mutex.Unlock()
	u.ids = append(slices.DeleteFunc(u.ids, func(other uuid.UUID) bool { return other == id }), id)
	u.ids = u.ids[max(len(u.ids)-maxUnknownIDs, 0):]
}
