package annals_test

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/big"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"annals.example/annals"
	"annals.example/annals/annalstest"
)

type item struct {
	Code   string         `annals:"item/code"`
	Price  annals.Decimal `annals:"item/price"`
	Serial *big.Int       `annals:"item/serial"`
	Made   time.Time      `annals:"item/made"`
	Tags   []string       `annals:"item/tags"`
}

const (
	manyRows  = `[:find ?n ?s :where [(range 50000) [?n ...]] [(str ?n "-enough-text-for-several-chunks") ?s]]`
	slowQuery = `[:find (count-distinct ?c) :where [(range 30000) [?a ...]] [(range 30000) [?b ...]] [(* ?a ?b) ?c]]`
)

var (
	ctx   = context.Background()
	first = item{`A "1"`, annals.MustDecimal("9.50"), big.NewInt(7), time.UnixMilli(-1).UTC(), []string{"new"}}
)

func must[V any](value V, err error) V {
	if err != nil {
		panic(err)
	}
	return value
}

func equal(t *testing.T, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, want %#v", got, want)
	}
}

func fails(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

func errorOf[V any](_ V, err error) error { return err }

func shop(t *testing.T) *annals.Database {
	db := must(annalstest.Connect(t).CreateDatabase(ctx, "shop"))
	must(db.Transact(ctx,
		annals.Attribute("item/code", annals.TypeString, annals.UniqueIdentity),
		annals.Attribute("item/price", annals.TypeBigDec),
		annals.Attribute("item/serial", annals.TypeBigInt),
		annals.Attribute("item/made", annals.TypeInstant),
		annals.Attribute("item/tags", annals.TypeString, annals.Many)))
	must(db.Transact(ctx, []item{first}))
	return db
}

func TestRowsFitStructsMapsAndTuples(t *testing.T) {
	db := shop(t)
	query := func() *annals.Rows {
		return db.Query(ctx, "[:find ?price ?code :where [?i :item/code ?code] [?i :item/price ?price]]")
	}
	equal(t, must(annals.One[*item](query())), &item{Code: first.Code, Price: first.Price})
	equal(t, must(annals.One[[]any](query())), []any{first.Price, first.Code})
	equal(t, must(annals.One[map[string]any](query())), map[string]any{"price": first.Price, "code": first.Code})
	equal(t, must(annals.Collect[item](db.Query(ctx, "[:find (pull ?i [*]) :where [?i :item/code]]"))), []item{first})
	equal(t, must(annals.One[annals.Datom](db.Datoms(ctx, annals.AEVT, annals.Keyword("item/code")))).V, first.Code)
	equal(t, must(annals.One[annals.LogEntry](db.Log(ctx, annals.T(2), nil))).T, int64(2))
	fails(t, errorOf(annals.One[struct{ Code string }](query())), annals.InvalidArgument)
	fails(t, errorOf(annals.One[int8](db.Query(ctx, "[:find ?n . :in $ ?n]", 300))), annals.InvalidArgument)
	fails(t, db.Pull(ctx, "[:item/code]", annals.Lookup{Attribute: "item/code", Value: "B"}, new(item)), annals.ErrNoResult)
}

func TestInvalidValuesAreRejected(t *testing.T) {
	db, cycle := shop(t), annals.Entity{}
	cycle["item/tags"] = cycle
	for _, value := range []any{"\xff", annals.Keyword("\xff"), make(chan int), cycle} {
		fails(t, errorOf(db.Transact(ctx, annals.Entity{"item/code": value})), annals.InvalidArgument)
	}
	fails(t, errorOf(db.History().Transact(ctx)), annals.InvalidView)
	var e *annals.Error
	if errors.As(errorOf(db.Transact(ctx, annals.EDN("[{:item/cod 1}]"))), &e); !strings.Contains(e.Where(), "^") {
		t.Errorf("%#v has no marked position", e)
	}
}

func TestARepeatedTransactionCommitsOnce(t *testing.T) {
	db, id, entity := shop(t), uuid.New(), annals.Entity{"item/code": "B", "item/tags": "x", "db/doc": "y"}
	for range 10 {
		equal(t, must(db.TransactWithID(ctx, id, entity)).T, int64(3))
	}
}

func TestTheTimeoutExcludesTheCallersLoop(t *testing.T) {
	const timeout = 3 * time.Second
	count := 0
	for _, err := range annals.All[[]any](shop(t).WithTimeout(timeout).Query(ctx, manyRows)) {
		if count++; err != nil {
			t.Fatal(err)
		} else if count == 1 {
			time.Sleep(timeout)
		}
	}
	equal(t, count, 50000)
}

func TestTheContextEndsAQuery(t *testing.T) {
	db := shop(t)
	limited, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	fails(t, db.Query(limited, slowQuery).Err(), context.DeadlineExceeded)
	cancel()
	cancelled, cancel := context.WithCancel(ctx)
	time.AfterFunc(50*time.Millisecond, cancel)
	fails(t, db.Query(cancelled, slowQuery).Err(), context.Canceled)
}

func TestTheCertificateOfAnotherClusterIsRejected(t *testing.T) {
	profile, other := must(annals.LoadProfile(annalstest.Start(t))), must(annals.LoadProfile(annalstest.Start(t)))
	profile.Cert, profile.Key = other.Cert, other.Key
	client := must(annals.Connect(ctx, annals.WithProfile(profile)))
	defer client.Close()
	fails(t, errorOf(client.ListDatabases(ctx)), annals.Unauthenticated)
}

func TestALoadedProfileSelectsItsAccessKeyWithoutContainingIt(t *testing.T) {
	original := annalstest.Start(t)
	path := filepath.Join(filepath.Dir(original), "keyed.toml")
	equal(t, os.WriteFile(path, append([]byte("access_key = 'key:hidden'\n"), must(os.ReadFile(original))...), 0o600), nil)
	profile := must(annals.LoadProfile(path))
	client := must(annals.Connect(ctx, annals.WithProfile(profile)))
	defer client.Close()
	equal(t, strings.Contains(fmt.Sprintf("%+v %#v", profile, client), "hidden"), false)
	fails(t, errorOf(client.WhoAmI(ctx)), annals.Unauthenticated)

	failing := must(annals.Connect(ctx, annals.WithProfile(profile),
		annals.WithAccessKeyFunc(func(context.Context) (string, error) { return "", os.ErrPermission })))
	defer failing.Close()
	fails(t, errorOf(failing.WhoAmI(ctx)), os.ErrPermission)
}

func TestATestServerIgnoresTheAccessKeyVariable(t *testing.T) {
	t.Setenv("ANNALS_ACCESS_KEY", "key:secret")
	equal(t, must(annalstest.Connect(t).WhoAmI(ctx)).Grants[0].Role, "admin")
}

func TestOpenStreamsDoNotBlockOtherCalls(t *testing.T) {
	const query = "[:find ?c :where [_ :item/code ?c]]"
	db := shop(t)
	limited, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for range 1000 {
		must(db.Subscribe(limited, query).Next(limited))
	}
	must(db.Transact(limited, annals.Entity{"item/code": "B"}))
	equal(t, len(must(annals.Collect[string](db.Query(limited, query)))), 2)
}

// unmarked returns the incarnation and the t of a read token. Two marks of one transaction can differ.
func unmarked(token string) []string { return strings.Split(token, ".")[:2] }

func TestFollowStartsAtItsCallOrAtAPosition(t *testing.T) {
	db := shop(t)
	first := func(log iter.Seq2[annals.Transaction, error]) (transaction annals.Transaction, err error) {
		for transaction, err = range log {
			break
		}
		return transaction, err
	}
	log := db.Follow(ctx, annals.Now)
	a, b := must(db.Transact(ctx)), must(db.Transact(ctx))
	handled := must(first(log))
	equal(t, []int64{handled.T, must(first(db.FollowFrom(ctx, handled.Position))).T}, []int64{a.T, b.T})
	_, err := first(db.FollowFrom(ctx, ""))
	equal(t, errors.Is(err, annals.InvalidArgument), true)
	_, err = first(must(db.AtLeast(strings.Repeat("1", 32)+".1")).Follow(ctx, 0))
	equal(t, errors.Is(err, annals.Diverged), true)
}

func TestReadTokensWorkAtEveryLevel(t *testing.T) {
	db := shop(t)
	session := db.Live(ctx)
	defer session.Close()
	report := must(session.Transact(ctx, annals.Entity{"item/code": "B"}))
	equal(t, unmarked(report.ReadToken()), unmarked(db.ReadToken()))
	for _, level := range []annals.ReadLevel{annals.ReadSession, annals.ReadLinearizable, annals.ReadMaxStaleness(time.Minute)} {
		view := must(db.WithReadLevel(level).AtLeast(report.ReadToken()))
		pulled := must(annals.One[annals.Entity](view.Query(ctx, `[:find (pull ?i [:db/id]) :where [?i :item/code "B"]]`)))
		equal(t, view.Entity(ctx, pulled, new(item)), nil)
	}
}

func TestConcurrentCallersOnASharedStreamGetTheirOwnResults(t *testing.T) {
	db := shop(t)
	var callers sync.WaitGroup
	for caller := range 8 {
		callers.Go(func() {
			for round, shared := 0, 0; shared < 5; round++ {
				code := fmt.Sprint(caller, "-", round)
				report := must(db.Transact(ctx, annals.Entity{"db/id": "new", "item/code": code}))
				var pulled item
				equal(t, db.Pull(ctx, "[:item/code]", report.TempIDs["new"], &pulled), nil)
				equal(t, pulled.Code, code)
				if round == 1000 {
					t.Error("no shared stream was opened")
					return
				}
				shared += int(min(annals.MultiplexedCalls(db), 1))
			}
		})
	}
	callers.Wait()
	// The last result is too large for the stream.
	for _, rows := range []int{1, 2, 0, 3, 100_000} {
		numbers := must(annals.Collect[int](db.Query(ctx, "[:find ?i :in $ ?n :where [(range ?n) [?i ...]]]", rows)))
		equal(t, len(numbers), rows)
	}
}

func TestReportsCanOmitTheirDatoms(t *testing.T) {
	report := must(shop(t).WithoutDatoms().Transact(ctx, annals.Entity{"db/id": "new", "item/code": "new"}))
	equal(t, []int{len(report.Datoms), len(report.TempIDs)}, []int{0, 1})
}

func TestAnEndpointMayHaveTheDNSScheme(t *testing.T) {
	profile := must(annals.LoadProfile(annalstest.Start(t)))
	address := profile.Endpoints[0]
	profile.Endpoints = []string{"dns:///" + address}
	client := must(annals.Connect(ctx, annals.WithProfile(profile), annals.WithRoutingByDatabase()))
	defer client.Close()
	must(client.ListDatabases(ctx))
	profile.Endpoints = []string{"dns://127.0.0.1/" + address}
	equal(t, errors.Is(errorOf(annals.Connect(ctx, annals.WithProfile(profile))), annals.Config), true)
}
