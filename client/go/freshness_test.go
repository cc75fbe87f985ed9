package annals

import (
	"testing"
	"time"

	"google.golang.org/grpc"
)

func TestReadsAreLinearizableByDefault(t *testing.T) {
	db := offlineDatabase()
	withToken, _ := db.AtLeast(basis{incarnation, 9, 1}.readToken())
	for _, view := range []*Database{db, db.History(), withToken, db.WithReadLevel(ReadLevel{})} {
		same(t, "linearizable", view.value().ReadLevel.GetLinearizable() != nil, true)
	}
	same(t, "session", db.WithReadLevel(ReadSession).value().ReadLevel.GetLevel() != nil, true)
}

func TestARollbackLowersTheSessionToWhatWasSeenDuringTheRead(t *testing.T) {
	var m *mock
	concurrentCommit := func(grpc.ServerStream) { m.db.observe(basis{incarnation, 5, 3}) }
	m = newMock(t, append(reply{concurrentCommit}, rowsAt(4, "")...))
	m.db.observe(basis{incarnation, 30, 1})
	m.db.observe(basis{incarnation, 29, 2})
	_, err := Collect[int](m.db.Query(background, "q"))
	is(t, err, nil)
	value := m.db.WithReadLevel(ReadSession).value()
	same(t, "sent", basis{value.SeenIncarnation, value.ReadLevel.GetAtLeastT(), value.SeenMark}, basis{incarnation, 5, 3})
}

func TestMaxStalenessIncludesTheWritesOfItsClient(t *testing.T) {
	current := rowsAt(5, "")
	for _, replies := range [][]reply{{current}, {rowsAt(4, ""), current}, {{statusOf(KindIncorrect, NotAnEntity)}, current}} {
		m := newMock(t, replies...)
		m.db.observe(basis{incarnation, 5, 0})
		values, err := Collect[int](m.db.WithReadLevel(ReadMaxStaleness(time.Second)).Query(background, "q"))
		same(t, "result", []any{values, err}, []any{[]int{5, 5}, nil})
		same(t, "staleness", (<-m.reads).Database.ReadLevel.GetMaxStalenessMs(), uint32(1000))
		for range replies[1:] {
			same(t, "linearizable", (<-m.reads).Database.ReadLevel.GetLinearizable() != nil, true)
		}
	}
}

func TestAReadTokenConstrainsOnlyItsView(t *testing.T) {
	const prefix = "30313233343536373839616263646566."
	db := offlineDatabase().WithReadLevel(ReadSession)
	db.observe(basis{incarnation, 5, 0})
	for token, want := range map[string]uint64{"": 5, prefix + "3": 5, prefix + "9": 9} {
		view, err := db.AtLeast(token)
		is(t, err, nil)
		same(t, token, []any{view.value().SeenIncarnation, view.value().ReadLevel.GetAtLeastT()}, []any{incarnation, want})
	}
	other, _ := db.AtLeast("f" + prefix[1:] + "1")
	same(t, "another incarnation", other.value().ReadLevel.GetLinearizable() != nil, true)
	same(t, "session basis", db.ReadToken(), prefix+"5")
	for _, token := range []string{"1", prefix, prefix + "-1", prefix + "1\n", prefix + "1.f", prefix + "18446744073709551616", "F" + prefix[1:] + "1"} {
		_, err := db.AtLeast(token)
		is(t, err, InvalidArgument)
	}
}
