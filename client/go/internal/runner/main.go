// Command runner executes the requests of the conformance suite in tests/clients/conformance.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"annals.example/annals"
)

type request struct {
	Op, Profile, DB, Query, Pattern, Index, Attribute, Model string

	AccessKey     *string `json:"access_key"`
	AccessKeyFile string  `json:"access_key_file"`

	TimeoutMS    int   `json:"timeout_ms"`
	IfNotExists  bool  `json:"if_not_exists"`
	SchemaOnRead bool  `json:"schema_on_read"`
	KeepHistory  *bool `json:"keep_history"`
	AsOf         any   `json:"as_of"`

	Data, Entity, Since, Start, End      any
	Transactions, With, Args, Components []any
	History, Lockstep                    bool
	Count                                int

	Name, Kind    string
	Entities      []any
	MinIntervalMS int   `json:"min_interval_ms"`
	AfterT        int64 `json:"after_t"`
	Position      string

	Steps []request
	Via   string
	Abort bool

	RouteByDatabase bool   `json:"route_by_database"`
	ReadLevel       string `json:"read_level"`
	DBs             []string
	Clients, Tasks  int
	Stop            bool
}

type object = map[string]any

type runner struct {
	client     *annals.Client
	open       *annals.Rows
	results    []*annals.Rows // all that were opened
	started    []chan string  // the outcome of each call
	count, sum int64
	live       live
	background background
}

var (
	ctx     = context.Background()
	indexes = map[string]annals.Index{"eavt": annals.EAVT, "aevt": annals.AEVT, "avet": annals.AVET, "vaet": annals.VAET}
)

func main() {
	var r runner
	for input, output := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout); ; {
		var q request
		if err := input.Decode(&q); err == io.EOF {
			r.close()
			return
		} else if err != nil {
			log.Fatal(err)
		}
		result, err := r.execute(q)
		response := object{"ok": result}
		if e, ok := errors.AsType[*annals.Error](err); ok {
			response = object{"error": object{
				"kind": e.Kind, "code": e.Code, "hint": e.Hint, "where": e.Where(), "request_id": e.RequestID, "text": e.Error(),
			}}
		} else if err != nil && !errors.Is(err, annals.ErrNoResult) {
			log.Fatal(err)
		}
		if err := output.Encode(response); err != nil {
			log.Fatal(err)
		}
	}
}

func (r *runner) close() {
	if r.client != nil {
		r.client.Close()
	}
	r.results = nil
	r.background.stopLoad()
	r.background.stopWatch()
}

func (r *runner) start(db *annals.Database, q request) {
	if q.Op = "transact"; q.Query != "" {
		q.Op = "query"
	}
	for range q.Count {
		outcome := make(chan string, 1)
		r.started = append(r.started, outcome)
		go func() {
			_, err := r.executeOn(db, q)
			if e, ok := errors.AsType[*annals.Error](err); ok {
				outcome <- string(e.Code)
			} else if err != nil {
				log.Fatal(err)
			} else {
				outcome <- "ok"
			}
		}()
	}
}

func (r *runner) finish() map[string]int {
	counts := map[string]int{}
	for _, outcome := range r.started {
		counts[<-outcome]++
	}
	r.started = nil
	return counts
}

func (r *runner) execute(q request) (result any, err error) {
	switch q.Op {
	case "connect":
		r.close()
		r.client, err = connect(q)
		r.live, r.background = newLive(), background{connect: q}
		return nil, err
	case "live", "subscribe", "unsubscribe", "submit", "follow", "next":
		return r.live.execute(r.client.Database(q.DB), q)
	case "load", "load_counts", "watch", "watch_counts":
		return r.background.execute(q)
	case "run_transaction":
		return r.runTransaction(q)
	case "read_token":
		if parts := strings.Split(r.client.Database(q.DB).ReadToken(), "."); len(parts) > 1 {
			return strconv.Atoi(parts[1])
		}
		return nil, nil
	case "whoami":
		return identity(r.client.WhoAmI(ctx))
	case "create":
		var options []annals.CreateOption
		noHistory := q.KeepHistory != nil && !*q.KeepHistory
		for option, chosen := range map[annals.CreateOption]bool{
			annals.IfNotExists: q.IfNotExists, annals.SchemaOnRead: q.SchemaOnRead, annals.NoHistory: noHistory,
		} {
			if chosen {
				options = append(options, option)
			}
		}
		_, err = r.client.CreateDatabase(ctx, q.DB, options...)
		return nil, err
	case "delete":
		return nil, r.client.DeleteDatabase(ctx, q.DB)
	case "list":
		return r.client.ListDatabases(ctx)
	case "start":
		r.start(r.client.Database(q.DB), q)
		return nil, nil
	case "finish":
		return r.finish(), nil
	case "take":
		for taken := 0; taken < q.Count && r.open.Next(); taken++ {
			var n int64
			if err := r.open.Scan(&n, new(any)); err != nil {
				return nil, err
			}
			r.count, r.sum = r.count+1, r.sum+n
		}
		return object{"count": r.count, "sum": strconv.FormatInt(r.sum, 10)}, r.open.Err()
	}
	db, err := r.view(q)
	if err != nil {
		return nil, err
	}
	return r.executeOn(db, q)
}

func connect(q request) (*annals.Client, error) {
	options := []annals.Option{annals.WithTimeout(time.Duration(q.TimeoutMS) * time.Millisecond)}
	if q.Profile != "" {
		options = append(options, annals.WithProfileFile(q.Profile))
	}
	if q.ReadLevel == "session" {
		options = append(options, annals.WithReadLevel(annals.ReadSession))
	}
	if q.RouteByDatabase {
		options = append(options, annals.WithRoutingByDatabase())
	}
	if q.AccessKey != nil {
		options = append(options, annals.WithAccessKey(*q.AccessKey))
	}
	if q.AccessKeyFile != "" {
		options = append(options, annals.WithAccessKeyFunc(func(context.Context) (string, error) {
			key, err := os.ReadFile(q.AccessKeyFile)
			return string(key), err
		}))
	}
	return annals.Connect(ctx, options...)
}

func identity(me *annals.Identity, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	grants := []any{}
	for _, grant := range me.Grants {
		grants = append(grants, []any{grant.Role, append([]string{}, grant.Databases...), grant.HasPolicy})
	}
	return object{"principal": me.Principal, "expires": !me.Expires.IsZero(), "claims": me.Claims, "grants": grants}, nil
}

func (r *runner) executeOn(db *annals.Database, q request) (result any, err error) {
	switch q.Op {
	case "transact":
		return report(db.Transact(ctx, forms(q.Data)...))
	case "speculate":
		_, speculated, err := db.Speculate(ctx, forms(q.Data)...)
		return report(speculated, err)
	case "pipeline":
		return pipeline(db, q)
	case "query":
		return rows(db.Query(ctx, q.Query, each(q.Args, native)...))
	case "open":
		r.open, r.count, r.sum = db.Query(ctx, q.Query, each(q.Args, native)...), 0, 0
		r.results = append(r.results, r.open)
		return nil, r.open.Err()
	case "explain":
		return db.Explain(ctx, q.Query, each(q.Args, native)...)
	case "pull":
		err = db.Pull(ctx, q.Pattern, native(q.Entity), &result)
		return tagged(result), err
	case "fill":
		return models[q.Model](db, q)
	case "entity":
		err = db.Entity(ctx, native(q.Entity), &result)
		return tagged(result), err
	case "datoms":
		return rows(db.Datoms(ctx, indexes[q.Index], each(q.Components, native)...))
	case "index_range":
		return rows(db.IndexRange(ctx, q.Attribute, native(q.Start), native(q.End)))
	case "log":
		return rows(db.Log(ctx, point(q.Start), point(q.End)))
	}
	return nil, errors.New("unknown operation " + q.Op)
}

func pipeline(db *annals.Database, q request) (any, error) {
	ts, reported := []int64{}, make(chan bool, len(q.Transactions))
	source := func(yield func([]any) bool) {
		for _, data := range q.Transactions {
			if !yield(forms(data)) {
				return
			}
			if q.Lockstep {
				<-reported
			}
		}
	}
	for committed, err := range db.Pipeline(ctx, source) {
		if err != nil {
			return nil, err
		}
		ts = append(ts, committed.T)
		reported <- true
	}
	return ts, nil
}

func (r *runner) view(q request) (db *annals.Database, err error) {
	db = r.client.Database(q.DB)
	if q.TimeoutMS > 0 {
		db = db.WithTimeout(time.Duration(q.TimeoutMS) * time.Millisecond)
	}
	for _, data := range q.With {
		if db, _, err = db.Speculate(ctx, forms(data)...); err != nil {
			return nil, err
		}
	}
	if q.History {
		db = db.History()
	}
	return db.AsOf(point(q.AsOf)).Since(point(q.Since)), nil
}

func point(value any) annals.Point {
	switch p := native(value).(type) {
	case float64:
		return annals.T(p)
	case int64:
		return annals.T(p)
	case time.Time:
		return annals.At(p)
	}
	return nil
}

func forms(data any) []any {
	if list, ok := data.([]any); ok {
		return each(list, native)
	}
	return []any{native(data)}
}

func report(r *annals.Report, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	tempids := object{}
	for name, id := range r.TempIDs {
		tempids[name] = strconv.FormatInt(id, 10)
	}
	tx, instant := strconv.FormatInt(r.Tx, 10), strconv.FormatInt(r.Instant.UnixMilli(), 10)
	return object{"t": r.T, "tx": tx, "instant": instant, "tempids": tempids}, nil
}

func rows(result *annals.Rows) (any, error) {
	all, err := annals.Collect[[]any](result)
	return each(all, func(row []any) any { return tagged(row) }), err
}
