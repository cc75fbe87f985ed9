package annals

import (
	"testing"

	"github.com/google/uuid"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"annals.example/annals/internal/pb"
)

func TestACallWithAnIDWhoseOutcomeIsUnknownIsResent(t *testing.T) {
	missing, id := reply{statusOf(KindNotFound, DBNotFound)}, uuid.New()
	m := newMock(t, reply{brokenStatus}, missing, missing, missing)
	for range 2 {
		_, err := m.db.TransactWithID(background, id)
		is(t, err, UnknownOutcome)
	}
	_, err := m.db.Transact(background)
	is(t, err, DBNotFound)
	for _, want := range []bool{false, true, true, false} {
		same(t, "resent", (<-m.commits).Resent, want)
	}
}

func TestAnErrorThatAnswersAnAttemptDoesNotMarkItsRetry(t *testing.T) {
	m := newMock(t, reply{statusOf(KindUnavailable, NotLeader)}, reply{conflictStatus})
	_, err := m.db.Transact(background)
	is(t, err, TxConflict)
	same(t, "resent", []bool{(<-m.commits).Resent, (<-m.commits).Resent}, []bool{false, false})
}

func TestAStreamThatIsRejectedBeforeItsFirstResponseHasAppliedNothing(t *testing.T) {
	missing := statusOf(KindNotFound, DBNotFound)
	for name, c := range map[string]struct {
		want    Code
		replies []reply
	}{
		"missing database":        {DBNotFound, []reply{{missing}}},
		"missing role":            {RoleMissing, []reply{{statusOf(KindForbidden, RoleMissing)}}},
		"another kind":            {UnknownOutcome, []reply{{statusOf(KindFault, Internal)}}},
		"proxy":                   {UnknownOutcome, []reply{{status.Error(codes.PermissionDenied, "proxy")}}},
		"after a response":        {UnknownOutcome, []reply{{&pb.LiveResponse{}, missing}}},
		"after an earlier stream": {UnknownOutcome, []reply{{brokenStatus}, {missing}}},
	} {
		t.Run(name, func(t *testing.T) {
			session := newMock(t, c.replies...).db.Live(background)
			defer session.Close()
			_, err := session.Transact(background)
			is(t, err, c.want)
		})
	}
}

func TestOnlyTheLatestUnknownIDsAreRemembered(t *testing.T) {
	var unknown unknownIDs
	ids := make([]uuid.UUID, maxUnknownIDs+1)
	for at := range ids {
		ids[at] = uuid.New()
		unknown.add(ids[at])
		unknown.add(ids[0])
	}
	same(t, "remembered", []bool{unknown.contains(ids[0]), unknown.contains(ids[1]), unknown.contains(ids[2])}, []bool{true, false, true})
}
