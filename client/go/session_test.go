package annals

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"annals.example/annals/internal/pb"
)

var (
	incarnation = []byte("0123456789abcdef")
	// Values that print alike, or that Go cannot compare.
	confusable = []any{
		int64(1), 1.0, "1", Decimal{"1.0"}, Decimal{"1.00"}, math.NaN(), "a", Keyword("a"), []byte("a"),
		Entity{"k": []any{"a", "b"}}, Entity{"k": []any{"a b"}}, time.UnixMilli(1).UTC(),
	}
)

func same(t *testing.T, what string, got, want any) {
	t.Helper()
	if fmt.Sprintf("%#v", got) != fmt.Sprintf("%#v", want) {
		t.Fatalf("%s: got %#v, want %#v", what, got, want)
	}
}

func offlineDatabase(endpoints ...*endpoint) *Database {
	return (&Client{pool: &pool{router: newRouter(endpoints)}, timeout: time.Minute}).Database("db")
}

func chunkOf(rows [][]any) *pb.Chunk {
	chunk := &pb.Chunk{RowCount: uint32(len(rows))}
	for i := 0; len(rows) > 0 && i < len(rows[0]); i++ {
		values, _ := encodeList(mapCells(rows, func(row []any) any { return row[i] }), 0)
		chunk.Columns = append(chunk.Columns, &pb.Column{Kind: &pb.Column_Values{Values: values}})
	}
	return chunk
}

func advanceTo(t uint64) *pb.LiveResponse {
	return &pb.LiveResponse{Advance: &pb.LiveAdvance{Incarnation: incarnation, BasisT: t}}
}

// A model is the state of a query and a scope on the server.
type model struct {
	rows   [][]any
	datoms map[[2]int]bool // entity, and position in confusable
}

func (m *model) editRows(random *rand.Rand, reset bool) *pb.LiveChange {
	change, inserted := &pb.LiveChange{Id: 1, Reset_: reset}, [][]any{}
	if m.rows = slices.Clone(m.rows); reset {
		m.rows, change.Header = nil, &pb.ResultHeader{Columns: []*pb.ColumnInfo{{Name: "?v"}}}
	}
	for range random.IntN(4) {
		at, most := random.IntN(len(m.rows)+1), []int{2, 2, 2 * blockRows}[random.IntN(3)]
		removed, rows := random.IntN(min(len(m.rows)-at, most)+1), make([][]any, random.IntN(most))
		for i := range rows {
			rows[i] = []any{confusable[random.IntN(len(confusable))]}
		}
		m.rows, inserted = slices.Replace(m.rows, at, at+removed, rows...), append(inserted, rows...)
		change.Splices = append(change.Splices, &pb.Splice{At: uint32(at), Removed: uint32(removed), Inserted: uint32(len(rows))})
	}
	change.Rows = chunkOf(inserted)
	return change
}

func (m *model) editScope(random *rand.Rand, reset bool) *pb.LiveChange {
	if m.datoms = maps.Clone(m.datoms); reset {
		m.datoms = map[[2]int]bool{}
	}
	entity := func() int { return random.IntN(3)*bucketCount + random.IntN(2) }
	left, retracted, asserted := entity(), map[[2]int]bool{}, map[[2]int]bool{}
	maps.DeleteFunc(m.datoms, func(datom [2]int, _ bool) bool { return datom[0] == left })
	for range 12 {
		if datom := [2]int{entity(), random.IntN(len(confusable))}; !m.datoms[datom] {
			m.datoms[datom], asserted[datom] = true, true
		} else if !asserted[datom] {
			delete(m.datoms, datom)
			retracted[datom] = true
		}
	}
	return &pb.LiveChange{
		Id: 2, Reset_: reset, Left: []uint64{uint64(left)}, Retracted: chunkOf(facts(retracted)), Asserted: chunkOf(facts(asserted)),
	}
}

func facts(datoms map[[2]int]bool) (rows [][]any) {
	for datom := range datoms {
		rows = append(rows, []any{int64(datom[0]), Keyword("a"), confusable[datom[1]]})
	}
	return rows
}

func printed(rows [][]any) []string {
	return mapCells(rows, func(row []any) string { return fmt.Sprintf("%T %#[1]v %v", row[len(row)-1], row[0]) })
}

// minus returns the difference of two multisets, in order.
func minus(left, right []string) (rest []string) {
	counts := map[string]int{}
	for _, text := range right {
		counts[text]++
	}
	for _, text := range slices.Sorted(slices.Values(left)) {
		if counts[text]--; counts[text] < 0 {
			rest = append(rest, text)
		}
	}
	return rest
}

func read(rows *Rows) []string {
	all, err := Collect[[]any](rows)
	if err != nil {
		panic(err)
	}
	return printed(all)
}

func entitiesOf(rows [][]any) []string {
	return slices.Compact(minus(mapCells(rows, func(row []any) string { return fmt.Sprint(row[0]) }), nil))
}

func checkNext(t *testing.T, sub *Subscription, before, after [][]any) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	snapshot, err := sub.Next(ended)
	old, now, isScope := printed(before), printed(after), sub.message.GetScope() != nil
	if isScope {
		old, now = minus(old, nil), minus(now, nil)
	}
	same(t, "no snapshot", err != nil, before != nil && slices.Equal(old, now))
	if err != nil {
		return
	}
	rows := read(snapshot.Rows())
	if isScope {
		rows = minus(rows, nil)
		ids := func(ids []int64) []string {
			return minus(mapCells(ids, func(id int64) string { return fmt.Sprint(id) }), nil)
		}
		same(t, "entered", ids(snapshot.Entered), minus(entitiesOf(after), entitiesOf(before)))
		same(t, "left", ids(snapshot.Left), minus(entitiesOf(before), entitiesOf(after)))
		same(t, "entities", ids(slices.Collect(maps.Keys(snapshot.Entities()))), entitiesOf(after))
	}
	same(t, "rows", rows, now)
	same(t, "added", minus(read(snapshot.Added()), nil), minus(now, old))
	same(t, "removed", minus(read(snapshot.Removed()), nil), minus(old, now))
}

func TestSnapshotsFollowRandomUpdatesAndBrokenStreams(t *testing.T) {
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { simulate(t, rand.New(rand.NewPCG(seed, 0))) })
	}
}

func simulate(t *testing.T, random *rand.Rand) {
	s := offlineDatabase().WithReadLevel(ReadSession).newSession(context.Background())
	subscriptions := []*Subscription{s.Subscribe("q"), s.SubscribeScope("s", "")}
	s.open()
	var published model
	var received [2][][]any
	for step, basisT := uint64(1), uint64(0); step < 60; step++ {
		staged := published
		for part := range 1 + random.IntN(3) {
			reset := part == 0 && (basisT == 0 || random.IntN(20) == 0)
			changes := []*pb.LiveChange{staged.editRows(random, reset), staged.editScope(random, reset)}
			changes[0].ResumeToken = []byte{byte(step)}
			same(t, "error", s.accept(&pb.LiveResponse{Changes: changes}), nil)
		}
		if basisT > 0 && random.IntN(5) == 0 {
			s.disconnected(unreachable("lost"), true)
			_, request := s.open()
			same(t, "at_least_t", request.Open.Database.ReadLevel.GetAtLeastT(), basisT)
			same(t, "token", request.Subscribe[0].ResumeToken, []byte{byte(basisT)})
		} else {
			same(t, "error", s.accept(advanceTo(step)), nil)
			published, basisT = staged, step
		}
		for i, rows := range [][][]any{published.rows, facts(published.datoms)} {
			if random.IntN(2) == 0 {
				checkNext(t, subscriptions[i], received[i], rows)
				received[i] = append([][]any{}, rows...)
			}
		}
	}
}

func TestAtMost256TransactionsAreInFlightAndAreResentInOrder(t *testing.T) {
	s := offlineDatabase().newSession(context.Background())
	stream, _ := s.open()
	writes := make([]*write, 300)
	for i := range writes {
		writes[i], _ = s.enqueue(nil)
	}
	same(t, "sent", len(s.commands(stream).Transactions), 256)
	same(t, "more", s.commands(stream) == nil, true)
	for i, response := range []*pb.LiveResponse{advanceTo(1), {}} {
		response.Outcomes = []*pb.LiveOutcome{{TxId: writes[i].id[:], Outcome: &pb.LiveOutcome_Committed{Committed: &pb.TransactionReport{}}}}
		same(t, "error", s.accept(response), nil)
	}
	s.disconnected(unreachable("lost"), true)
	_, request := s.open()
	same(t, "sent again", len(request.Transactions), 256)
	for i, sent := range request.Transactions {
		same(t, "transaction", []any{sent.TxId, sent.Resent}, []any{writes[i+1].id[:], i < 255})
	}
	s.Close()
	same(t, "first", (<-writes[0].outcome).err, nil)
	for i, w := range writes[1:] {
		same(t, "in doubt", errors.Is((<-w.outcome).err, UnknownOutcome), i < 256)
	}
}

func TestASubscriptionWaitsForTheWritesOfItsClient(t *testing.T) {
	db := offlineDatabase()
	s := db.newSession(context.Background())
	stream, _ := s.open()
	same(t, "error", s.accept(advanceTo(3)), nil)
	same(t, "seen", db.observed(), basis{incarnation, 3, 0})
	db.observe(basis{incarnation, 7, 0})
	s.Subscribe("q")
	same(t, "at_least_t", s.commands(stream).AtLeastT, uint64(7))
}

func TestASubscriptionDoesNotWaitForALostBasis(t *testing.T) {
	s := offlineDatabase().newSession(context.Background())
	s.open()
	same(t, "error", s.accept(advanceTo(30)), nil)
	s.disconnected(unreachable("lost"), true)
	stream, request := s.open()
	opened := request.Open.Database
	same(t, "open", []any{opened.ReadLevel.GetLinearizable() != nil, len(opened.Incarnation)}, []any{true, 0})
	same(t, "error", s.accept(advanceTo(2)), nil)
	s.Subscribe("q")
	same(t, "at_least_t", s.commands(stream).AtLeastT, uint64(2))
}

func TestFollowHasNoGapOrRepeatAcrossBrokenStreams(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	var log, rest, received [][]any
	for n := int64(1); n <= 200; n++ {
		for e := range 1 + random.Int64N(6) {
			log = append(log, []any{n, e, Keyword("a"), e, n, true})
		}
	}
	for f := (follower{db: offlineDatabase()}); f.afterT < 200; {
		if len(rest) == 0 || random.IntN(3) == 0 {
			request := f.request()
			afterT := int64(request.GetAfterT())
			same(t, "seen", []uint64{request.Seen.GetT(), request.Seen.GetMark()}, []uint64{f.afterT, 3 * f.afterT})
			rest = log[slices.IndexFunc(log, func(row []any) bool { return row[0].(int64) > afterT }):]
		}
		count := min(random.IntN(8), len(rest))
		response := &pb.FollowResponse{Datoms: chunkOf(rest[:count]), ThroughT: 200, Incarnation: incarnation}
		response.Marks = slices.Compact(mapCells(rest[:count], func(row []any) uint64 { return 3 * uint64(row[0].(int64)) }))
		if rest = rest[count:]; len(rest) > 0 {
			response.ThroughT = uint64(rest[0][0].(int64) - 1)
		}
		response.Mark = 3 * response.ThroughT
		complete, err := f.accept(response)
		same(t, "error", err, nil)
		for _, transaction := range complete {
			same(t, "position", transaction.Position, fmt.Sprintf("%x.%d.%016x", incarnation, transaction.T, 3*transaction.T))
			for _, d := range transaction.Datoms {
				received = append(received, []any{transaction.T, d.E, d.A, d.V, d.Tx, d.Added})
			}
		}
	}
	same(t, "log", received, log)
}

func TestASilentStreamIsReplaced(t *testing.T) {
	defer func(limit time.Duration) { silenceLimit = limit }(silenceLimit)
	silenceLimit = 100 * time.Millisecond
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		err := stream.SendMsg(advanceTo(1))
		<-stream.Context().Done()
		return err
	}))
	defer server.Stop()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	same(t, "error", err, nil)
	go server.Serve(listener)
	db := offlineDatabase(plainEndpoint(listener))
	defer db.client.Close()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	states := make(chan State, 100)
	s := db.Live(ctx, OnState(func(state State, _ error) { states <- state }))
	same(t, "states", []State{<-states, <-states, <-states}, []State{Connected, Reconnecting, Connected})
	for s.Close(); <-states != Closed; {
	}
}
