package annals

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"annals.example/annals/internal/pb"
)

// A Database is a view of one database. It is immutable: methods such as [Database.AsOf] return another view.
// Reads are linearizable unless it has another [ReadLevel].
type Database struct {
	client     *Client
	name       string
	timeout    time.Duration
	level      ReadLevel
	omitDatoms bool
	tokens     []basis // from AtLeast; not verified

	asOf, since *pb.TimePoint
	history     bool
	speculation *speculation
	tx          *Tx
}

// A Point is a moment in the history of a database: a [T], or the result of [At].
type Point interface{ point() *pb.TimePoint }

// T is the number of a transaction, or its entity id.
type T int64

func (t T) point() *pb.TimePoint { return &pb.TimePoint{Point: &pb.TimePoint_TOrTx{TOrTx: int64(t)}} }

type instantPoint int64

func (i instantPoint) point() *pb.TimePoint {
	return &pb.TimePoint{Point: &pb.TimePoint_InstantMs{InstantMs: int64(i)}}
}

// At returns the point for a wall-clock time.
func At(instant time.Time) Point { return instantPoint(instant.UnixMilli()) }

func encodePoint(p Point) *pb.TimePoint {
	if p == nil {
		return nil
	}
	return p.point()
}

// Name returns the name of the database.
func (db *Database) Name() string { return db.name }

// AsOf returns the database as it was at a point.
func (db *Database) AsOf(p Point) *Database {
	view := *db
	view.asOf = encodePoint(p)
	return &view
}

// Since returns a view of the facts added after a point.
func (db *Database) Since(p Point) *Database {
	view := *db
	view.since = encodePoint(p)
	return &view
}

// History returns a view of all assertions and retractions.
func (db *Database) History() *Database {
	view := *db
	view.history = true
	return &view
}

// WithTimeout returns the same view with another timeout. See the option [WithTimeout].
func (db *Database) WithTimeout(timeout time.Duration) *Database {
	view := *db
	view.timeout = timeout
	return &view
}

// Sync makes later reads include every transaction that any client has committed so far, and returns the latest t.
func (db *Database) Sync(ctx context.Context) (int64, error) {
	reached, err := db.sync(ctx)
	return int64(reached.t), err
}

func (db *Database) sync(ctx context.Context) (basis, error) {
	var response pb.SyncResponse
	covered := db.client.seen.count.Load()
	if err := db.call(ctx, "/annals.v1.DatabaseService/Sync", nil).unary(&pb.SyncRequest{Database: db.name}, &response); err != nil {
		return basis{}, err
	}
	reached := basis{response.Incarnation, response.T, response.Mark}
	db.client.seen.record(db.name, reached, covered)
	return reached, nil
}

// Query runs a Datalog query. The arguments are the inputs of :in other than $: values, [EDN] for rules, or another
// *Database. Errors are reported when the rows are read.
func (db *Database) Query(ctx context.Context, query string, args ...any) *Rows {
	hasOthers := slices.ContainsFunc(args, isDatabase)
	if hasOthers && !db.level.isSession {
		db = db.WithReadLevel(ReadLinearizable) // a maximum staleness needs the basis of the result
	}
	return db.readRows(ctx, func(level *pb.ReadLevel) (rowsRequest, error) {
		request, sources, err := db.queryRequest(query, args)
		if err != nil {
			return rowsRequest{}, err
		}
		request.Database.ReadLevel = cmp.Or(level, request.Database.ReadLevel)
		read := &pb.ReadRequest{Request: &pb.ReadRequest_Query{Query: request}}
		return rowsRequest{message: read, options: request.Options, sources: sources, hasOthers: hasOthers}, nil
	})
}

func isDatabase(arg any) bool {
	text, _ := arg.(EDN)
	_, isView := arg.(*Database)
	return isView || strings.Contains(string(text), "#annals/db")
}

// Explain returns the plan of a query as text.
func (db *Database) Explain(ctx context.Context, query string, args ...any) (string, error) {
	return db.explain(ctx, query, args, false)
}

// ExplainAnalyze runs a query and returns its plan with the rows and time of each step.
func (db *Database) ExplainAnalyze(ctx context.Context, query string, args ...any) (string, error) {
	return db.explain(ctx, query, args, true)
}

func (db *Database) explain(ctx context.Context, query string, args []any, analyze bool) (string, error) {
	if err := db.checkOutsideTx("explain a query on"); err != nil {
		return "", err
	}
	request, sources, err := db.queryRequest(query, args)
	if err != nil {
		return "", err
	}
	var response pb.ExplainResponse
	err = db.call(ctx, "/annals.v1.QueryService/Explain", sources).unary(&pb.ExplainRequest{Query: request, Analyze: analyze}, &response)
	return response.Text, err
}

// Pull stores the attributes that pattern selects in the struct or map that dest points to. The entity is an id,
// a [Keyword] or a [Lookup]. Pull returns [ErrNoResult] if the pattern finds nothing. For a struct, that includes
// a wildcard on an id without facts.
func (db *Database) Pull(ctx context.Context, pattern string, entity, dest any) error {
	needsFacts := func() bool { return isStruct(reflect.TypeOf(dest)) && wildcard.MatchString(pattern) }
	return db.readEntity(entity, dest, needsFacts, func(value *pb.DatabaseValue, refs []*pb.EntityRef) (entityResponse, error) {
		request := &pb.PullRequest{Database: value, Pattern: pattern, EntityRefs: refs, AnswerBytes: maxMessageBytes}
		response := &pb.PullResponse{}
		call := db.call(ctx, "/annals.v1.QueryService/Pull", texts{{"pattern", pattern}})
		return response, call.pull(pattern, request, response)
	})
}

// Entity is like [Database.Pull] for all attributes. References to entities that have an ident are keywords.
func (db *Database) Entity(ctx context.Context, entity, dest any) error {
	needsFacts := func() bool { return true }
	return db.readEntity(entity, dest, needsFacts, func(value *pb.DatabaseValue, refs []*pb.EntityRef) (entityResponse, error) {
		request := &pb.EntityRequest{Database: value, EntityRefs: refs, AnswerBytes: maxMessageBytes}
		response := &pb.EntityResponse{}
		return response, db.call(ctx, "/annals.v1.QueryService/Entity", nil).pull("[*]", request, response)
	})
}

type entityResponse interface {
	basisMessage
	GetTransactionToken() []byte
	GetValues() []*pb.Value
}

// wildcard matches a pattern with a * before its first nested form, or after its last.
var wildcard = regexp.MustCompile(`^\s*\[([^\[{(]*[\s,])?\*[\s,\]\[{(]|[\s,\]})]\*([\s,][^\]})]*)?\]\s*$`)

func isStruct(t reflect.Type) bool {
	return t != nil && (t.Kind() == reflect.Struct || t.Kind() == reflect.Pointer && isStruct(t.Elem()))
}

// readEntity calls needsFacts if it finds only an id, which the server returns whether or not the entity exists.
func (db *Database) readEntity(entity, dest any, needsFacts func() bool, send func(*pb.DatabaseValue, []*pb.EntityRef) (entityResponse, error)) error {
	var response entityResponse
	err := db.read(func(level *pb.ReadLevel) (receipt, error) {
		ref, err := encodeEntity(entity)
		if err != nil {
			return receipt{}, err
		}
		response, err = send(db.valueAt(level), []*pb.EntityRef{ref})
		return receipt{basisOf(response), response.GetTransactionToken()}, err
	})
	if err != nil {
		return err
	}
	return storeEntity(response.GetValues(), dest, needsFacts)
}

func storeEntity(values []*pb.Value, dest any, needsFacts func() bool) error {
	var d decoder
	if !d.require(len(values) == 1) {
		return d.err
	}
	value := d.value(values[0])
	if d.err != nil {
		return d.err
	}
	if entity, _ := value.(Entity); value == nil || isBare(entity) && needsFacts() {
		return ErrNoResult
	}
	if err := store(dest, value); err != nil {
		return invalid("%w", err)
	}
	return nil
}

// An Index is a sort order of datoms.
type Index int32

// The indexes.
const (
	EAVT = Index(pb.IndexKind_INDEX_KIND_EAVT)
	AEVT = Index(pb.IndexKind_INDEX_KIND_AEVT)
	AVET = Index(pb.IndexKind_INDEX_KIND_AVET)
	VAET = Index(pb.IndexKind_INDEX_KIND_VAET)
)

// Datoms returns the datoms of an index that start with the given components. An attribute is a [Keyword].
// The rows fit [Datom].
func (db *Database) Datoms(ctx context.Context, index Index, components ...any) *Rows {
	return db.datoms(ctx, index, pb.DatomsMode_DATOMS_MODE_DATOMS, components)
}

// IndexRange returns the datoms of an indexed attribute with start <= value < end. A nil bound is open.
// The rows fit [Datom].
func (db *Database) IndexRange(ctx context.Context, attribute string, start, end any) *Rows {
	return db.datoms(ctx, AVET, pb.DatomsMode_DATOMS_MODE_RANGE, []any{Keyword(attribute), start, end})
}

func (db *Database) datoms(ctx context.Context, index Index, mode pb.DatomsMode, components []any) *Rows {
	return db.readRows(ctx, func(level *pb.ReadLevel) (rowsRequest, error) {
		list, err := encodeList(components, 0)
		if err != nil {
			return rowsRequest{}, err
		}
		request := &pb.DatomsRequest{
			Database: db.valueAt(level), Index: pb.IndexKind(index), Mode: mode, ComponentValues: list.Values, Options: streamOptions(),
		}
		return rowsRequest{message: &pb.ReadRequest{Request: &pb.ReadRequest_Datoms{Datoms: request}}, options: request.Options}, nil
	})
}

// Log returns the datoms of the transactions from start up to but excluding end. A nil bound is open.
// The rows fit [LogEntry].
func (db *Database) Log(ctx context.Context, start, end Point) *Rows {
	return db.readRows(ctx, func(level *pb.ReadLevel) (rowsRequest, error) {
		request := &pb.LogRequest{Database: db.valueAt(level), Start: encodePoint(start), End: encodePoint(end), Options: streamOptions()}
		return rowsRequest{message: &pb.ReadRequest{Request: &pb.ReadRequest_Log{Log: request}}, options: request.Options}, nil
	})
}

func (db *Database) queryRequest(query string, args []any) (*pb.QueryRequest, texts, error) {
	request, sources := &pb.QueryRequest{Database: db.value(), Query: query, Options: streamOptions()}, texts{{"query", query}}
	for i, arg := range args {
		if tx, ok := arg.(*Tx); ok {
			arg = tx.db
		}
		input := &pb.QueryInput{}
		switch arg := arg.(type) {
		case *Database:
			if arg.tx != db.tx {
				return nil, nil, newError(KindIncorrect, InvalidView, "a query cannot read both inside and outside a transaction").
					withHint("call Tx.Query, and pass only views of that Tx")
			}
			input.Input = &pb.QueryInput_Database{Database: arg.value()}
		case EDN:
			input.Input = &pb.QueryInput_Edn{Edn: string(arg)}
			sources = append(sources, textField{fmt.Sprintf("inputs[%d]", i), string(arg)})
		default:
			value, err := encode(arg, 0)
			if err != nil {
				return nil, nil, err
			}
			input.Input = &pb.QueryInput_Value{Value: value}
		}
		request.Inputs = append(request.Inputs, input)
	}
	return request, sources, nil
}

// value describes the view in a request.
func (db *Database) value() *pb.DatabaseValue {
	value := &pb.DatabaseValue{Name: db.name}
	if db.asOf != nil || db.since != nil || db.history {
		value.View = &pb.View{AsOf: db.asOf, Since: db.since, History: db.history}
	}
	if db.tx != nil {
		value.Transaction = db.tx.state
	} else if s := db.speculation; s != nil {
		value.Speculated, value.WithInstantMs, value.Incarnation = s.transactions, &s.instantMillis, s.incarnation
		value.ReadLevel, value.SeenMark = &pb.ReadLevel{Level: &pb.ReadLevel_ExactlyT{ExactlyT: s.t}}, s.mark
	} else {
		db.setFreshness(value)
	}
	return value
}

// valueAt describes the view with the level of a [readFunc].
func (db *Database) valueAt(level *pb.ReadLevel) *pb.DatabaseValue {
	value := db.value()
	value.ReadLevel = cmp.Or(level, value.ReadLevel)
	return value
}

func (db *Database) call(ctx context.Context, method string, sources texts) *call {
	c := db.client.pool.call(ctx, db.timeout, method, sources)
	c.db, c.ticket.database = db, db.name
	return c
}

// observeError records the state that an error depends on.
func (db *Database) observeError(e *Error) {
	if shown, ok := parseReadToken(e.Details["read_token"]); ok {
		db.client.seen.record(db.name, shown, 0)
	}
}

// observe records the basis of a read, unless it is speculative.
func (db *Database) observe(b basis) { db.observeCovering(b, 0) }

// observeCovering is observe for a basis that had to include the first covered ones of the client.
func (db *Database) observeCovering(b basis, covered uint64) {
	if db.speculation == nil {
		db.client.seen.record(db.name, b, covered)
	}
}

// observed returns the newest basis that the client has seen.
func (db *Database) observed() basis { return db.client.seen.newest(db.name) }
