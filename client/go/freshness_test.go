package annals

import (
	"testing"
	"time"
)

func TestMaxStalenessIncludesTheWritesOfItsClient(t *testing.T) {
	current := rowsAt(5, "")
	for _, replies := range [][]reply{{current}, {rowsAt(4, ""), current}, {{statusOf(KindIncorrect, NotAnEntity)}, current}} {
		m := newMock(t, replies...)
		m.db.observe(incarnation, 5)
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
	db := offlineDatabase()
	db.observe(incarnation, 5)
	for token, want := range map[string]uint64{"": 5, prefix + "3": 5, prefix + "9": 9} {
		view, err := db.AtLeast(token)
		is(t, err, nil)
		same(t, token, basis{view.value().SeenIncarnation, view.value().ReadLevel.GetAtLeastT()}, basis{incarnation, want})
	}
	other, _ := db.AtLeast("f" + prefix[1:] + "1")
	same(t, "another incarnation", other.value().ReadLevel.GetLinearizable() != nil, true)
	same(t, "session basis", db.ReadToken(), prefix+"5")
	for _, token := range []string{"1", prefix, prefix + "-1", prefix + "1\n", prefix + "18446744073709551616", "F" + prefix[1:] + "1"} {
		_, err := db.AtLeast(token)
		is(t, err, InvalidArgument)
	}
}
