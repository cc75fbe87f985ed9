package annals_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"annals.example/annals"
	"annals.example/annals/annalstest"
)

const (
	numbers = "[:find [?n ...] :where [_ :p/n ?n]]"
	count   = "[:find (count ?e) . :where [?e :p/n]]"
)

func TestLive(t *testing.T) {
	client := annalstest.Connect(t)
	for name, test := range map[string]func(*testing.T, *annals.Database){
		"types": snapshotsFillTheCallersTypes, "basis": subscriptionsAreReadAtOneBasis, "ends": subscriptionsEnd,
		"arguments": invalidArgumentsDoNotEndTheSession,
	} {
		db := must(client.CreateDatabase(ctx, name))
		must(db.Transact(ctx, annals.Attribute("p/n", annals.TypeLong)))
		must(db.Transact(ctx, annals.Entity{"p/n": 1}))
		t.Run(name, func(t *testing.T) { test(t, db) })
	}
}

func snapshotsFillTheCallersTypes(t *testing.T, db *annals.Database) {
	type numbered struct{ N int }
	session := db.Live(ctx)
	defer session.Close()
	id := must(annals.One[int64](db.Query(ctx, "[:find ?e :where [?e :p/n]]")))
	keyed, pulled := session.Subscribe("[:find ?x :keys n :where [_ :p/n ?x]]"), session.SubscribePull("[:p/n]", id)
	scope := session.SubscribeScope("[:find ?e :where [?e :p/n]]", "")
	must(session.Current(ctx, keyed, pulled, scope))
	for _, sub := range []*annals.Subscription{keyed, pulled} {
		equal(t, must(annals.Collect[numbered](must(sub.Next(ctx)).Rows())), []numbered{{1}})
	}
	snapshot, facts := must(scope.Next(ctx)), []annals.Fact{{E: id, A: "p/n", V: int64(1)}}
	equal(t, must(annals.Collect[annals.Fact](snapshot.Added())), facts)
	equal(t, snapshot.Entities(), map[int64][]annals.Fact{id: facts})
}

func subscriptionsAreReadAtOneBasis(t *testing.T, db *annals.Database) {
	session := db.Live(ctx)
	defer session.Close()
	first, second := session.Subscribe(numbers), session.Subscribe(count)
	var writers sync.WaitGroup
	defer writers.Wait()
	for n := 2; n <= 50; n++ {
		writers.Go(func() {
			must(session.Transact(ctx, annals.Entity{"p/n": n}))
		})
	}
	for snapshot, err := range session.Subscribe(count).All(ctx) {
		both := must(session.Current(ctx, first, second))
		equal(t, len(must(annals.Collect[int](both[0].Rows()))), must(annals.One[int](both[1].Rows())))
		if must(annals.One[int](must(snapshot, err).Rows())) == 50 {
			break
		}
	}
}

func subscriptionsEnd(t *testing.T, db *annals.Database) {
	lifetime, cancel := context.WithCancel(ctx)
	sub := db.Subscribe(lifetime, numbers)
	must(sub.Next(ctx))
	expired, release := context.WithTimeout(ctx, 0)
	defer release()
	fails(t, errorOf(sub.Next(expired)), context.DeadlineExceeded)
	must(db.Transact(ctx, annals.Entity{"p/n": 2}))
	equal(t, must(annals.Collect[int](must(sub.Next(ctx)).Added())), []int{2})
	cancel()
	fails(t, errorOf(sub.Next(ctx)), context.Canceled)

	session := db.Live(ctx)
	for _, err := range session.Subscribe(numbers).All(ctx) {
		equal(t, err, nil)
		go session.Close()
	}
	fails(t, errorOf(session.Transact(ctx)), annals.Cancelled)
}

func invalidArgumentsDoNotEndTheSession(t *testing.T, db *annals.Database) {
	session := db.Live(ctx)
	defer session.Close()
	fails(t, errorOf(session.Subscribe("\xff").Next(ctx)), annals.InvalidArgument)
	fails(t, errorOf(session.SubscribeScope(numbers, "", func() {}).Next(ctx)), annals.InvalidArgument)
	fails(t, errorOf(session.Transact(ctx, annals.EDN("\xff"))), annals.InvalidArgument)
	fails(t, errorOf(session.Transact(ctx, annals.Entity{"db/doc": strings.Repeat("x", 17<<20)})), annals.MessageTooLarge)
	equal(t, must(session.Transact(ctx)).T, int64(3))
	fails(t, errorOf(db.Live(ctx, annals.MinInterval(-1)).Subscribe(numbers).Next(ctx)), annals.InvalidArgument)
}
