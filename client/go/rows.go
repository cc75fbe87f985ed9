package annals

import (
	"context"
	"iter"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"annals.example/annals/internal/pb"
)

const (
	rowFormat = 3
	// streamLimit is the longest that a server runs one stream. A longer result continues on another stream.
	streamLimit = time.Hour
)

// Rows is a result that is read once, one chunk in memory at a time. Pass it to [All], [Collect] or [One], which
// close it, or use [Rows.Next] and [Rows.Close]. It is not safe for concurrent use; to stop it from another goroutine,
// cancel its context.
type Rows struct {
	call         *call // nil once the result is complete or closed
	cleanup      *streamCleanup
	request      *pb.ReadRequest
	options      *pb.StreamOptions // part of request; holds the resume token
	header       *pb.ResultHeader
	err          error
	chunks       []*pb.Chunk // received but not decoded; only in a transaction
	short, small queryRecord
	large        queryRecord
	bytes        int // received on a separate stream, until they are too many for a short query

	columns    []column
	next, size int // the current row of columns is next-1
}

func streamOptions() *pb.StreamOptions {
	return &pb.StreamOptions{TimeoutMs: uint32(streamLimit.Milliseconds()), RowFormat: rowFormat, AnswerBytes: maxMessageBytes}
}

type rowsRequest struct {
	message   *pb.ReadRequest
	options   *pb.StreamOptions // part of message
	sources   texts
	hasOthers bool // the header describes the first database of the query, which may be one of the inputs
}

// readRows starts a result and waits for its first rows, so that its basis is fixed when the call returns.
func (db *Database) readRows(ctx context.Context, build func(*pb.ReadLevel) (rowsRequest, error)) *Rows {
	r := &Rows{}
	r.err = db.read(func(level *pb.ReadLevel) (receipt, error) {
		r.Close() // a previous result was too old
		request, err := build(level)
		if err != nil {
			return receipt{}, err
		}
		call := db.call(ctx, "/annals.v1.QueryService/Read", request.sources)
		*r = Rows{call: call, request: request.message, options: request.options}
		r.recall(db.client.pool)
		if db.tx != nil {
			return r.fetchAll()
		}
		if r.fetch(); request.hasOthers {
			return receipt{}, r.err
		}
		return receipt{basis: basisOf(r.header)}, r.err
	})
	if r.err != nil {
		r.Close()
	} else if r.call != nil && r.call.lease.isHeld {
		// An abandoned result must not keep its share of a connection.
		r.cleanup = &streamCleanup{r.call}
		runtime.SetFinalizer(r.cleanup, func(c *streamCleanup) { c.call.close() })
	}
	return r
}

// recall tells the call what earlier runs of the same query allow.
func (r *Rows) recall(p *pool) {
	query := r.request.GetQuery()
	hash := hashQuery(query.GetQuery())
	r.short, r.small, r.large = p.shortQueries.find(hash), p.smallQueries.find(hash), p.largeQueries.find(hash)
	if r.short.isSet() {
		r.call.short = r.request
	}
	if r.small.isSet() && !r.large.isSet() {
		r.call.small = query
	}
}

// A streamCleanup carries the finalizer of a result, because callers may copy Rows or set a finalizer of their own.
type streamCleanup struct{ call *call }

// fetchAll receives the whole result. It restarts a broken stream, because a transaction cannot resume one.
func (r *Rows) fetchAll() (receipt, error) {
	var response pb.ReadResponse
	start := func(stream grpc.ClientStream) error {
		r.chunks = nil
		return stream.SendMsg(r.request)
	}
	err := r.call.receive(start, &response, func() bool {
		if chunk := response.GetChunk(); chunk.GetRowCount() > 0 {
			r.chunks = append(r.chunks, chunk)
		}
		return r.accept(&response)
	})
	r.call.close()
	r.call = nil
	return receipt{basisOf(r.header), response.GetTrailer().GetTransactionToken()}, err
}

// fetch receives the next chunk or the end of the result.
func (r *Rows) fetch() {
	var response pb.ReadResponse
	start := func(stream grpc.ClientStream) error { return stream.SendMsg(r.request) }
	r.err = r.call.receive(start, &response, func() bool { return r.accept(&response) || response.GetChunk().GetRowCount() > 0 })
	if chunk := response.GetChunk(); r.err == nil && chunk != nil {
		r.options.ResumeToken = chunk.ResumeToken
		r.call.markIdle()
		r.load(chunk)
	} else {
		r.Close()
	}
}

// accept handles a header or a trailer, and reports whether the result is complete.
func (r *Rows) accept(response *pb.ReadResponse) bool {
	if header := response.GetHeader(); header != nil {
		r.header = header
	}
	if r.call.lease.isHeld && r.bytes <= maxShortQueryBytes {
		if r.bytes += proto.Size(response); r.bytes > maxShortQueryBytes {
			r.short.set(false)
			r.small.set(false)
			r.large.set(true)
		}
	}
	trailer := response.GetTrailer()
	if trailer == nil {
		return false
	}
	r.small.set(r.bytes <= maxShortQueryBytes)
	r.short.set(r.bytes <= maxShortQueryBytes && trailer.ElapsedUs <= uint64(maxShortQueryTime.Microseconds()))
	// Read the status too: cancelling would reset the stream, and servers limit the rate of resets.
	if r.call.lease.isHeld {
		_ = r.call.stream.RecvMsg(&pb.ReadResponse{})
	}
	return true
}

// load makes a chunk the current one.
func (r *Rows) load(chunk *pb.Chunk) {
	var d decoder
	r.columns, r.next, r.size = d.chunk(chunk, len(r.header.GetColumns())), 0, int(chunk.RowCount)
	if r.err = d.err; r.err != nil {
		r.Close()
	}
}

// Next advances to the next row. It returns false at the end and on an error; see [Rows.Err].
func (r *Rows) Next() bool {
	if r.next == r.size && r.call != nil {
		r.fetch()
	} else if r.next == r.size && len(r.chunks) > 0 {
		chunk := r.chunks[0]
		r.chunks = r.chunks[1:]
		r.load(chunk)
	}
	if r.next == r.size {
		return false
	}
	r.next++
	return true
}

// Scan stores the columns of the current row in the variables that dest points to.
func (r *Rows) Scan(dest ...any) error {
	if r.next == 0 {
		return invalid("Scan was called without a successful call of Next")
	}
	if len(dest) != len(r.columns) {
		return invalid("the result has the columns %v, but there are %d destinations", r.Columns(), len(dest))
	}
	for i, column := range r.columns {
		if err := column.store(r.next-1, dest[i]); err != nil {
			return invalid("column %s: %w", r.Columns()[i], err)
		}
	}
	return nil
}

// Err returns the error that ended the result, if any.
func (r *Rows) Err() error { return r.err }

// Close cancels the query on the server if it is still running. It may be called more than once.
func (r *Rows) Close() {
	if r.call != nil {
		r.call.close()
	}
	if r.cleanup != nil {
		runtime.SetFinalizer(r.cleanup, nil)
	}
	r.call, r.cleanup, r.chunks, r.columns, r.next, r.size = nil, nil, nil, nil, 0, 0
}

// Columns returns the :keys of the query, or else the elements of :find without a leading question mark.
func (r *Rows) Columns() []string {
	if keys := r.header.GetReturnKeys().GetNames(); len(keys) > 0 {
		return slices.Clone(keys)
	}
	return mapCells(r.header.GetColumns(), func(c *pb.ColumnInfo) string { return strings.TrimPrefix(c.Name, "?") })
}

// T returns the t at which the result is read.
func (r *Rows) T() int64 { return int64(r.header.GetBasisT()) }

// All iterates over the rows. An error is the last element. Leaving the loop cancels the query. Row may be:
//
//   - a struct or a pointer to one, with a field for each of the [Rows.Columns];
//   - map[string]any, keyed by the [Rows.Columns];
//   - []any, with a value per column;
//   - the type of the value, if there is one column. A single pull expression fills a struct or map directly.
func All[Row any](rows *Rows) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		defer rows.Close()
		var row, zero Row
		scan, err := rows.scanner(&row)
		for err == nil && rows.Next() {
			row = zero
			if err = scan(); err == nil && !yield(row, nil) {
				return
			}
		}
		if rows.err != nil {
			err = rows.err
		}
		if err != nil {
			yield(zero, err)
		}
	}
}

// Collect returns all rows as a slice. See [All] for the types of Row.
func Collect[Row any](rows *Rows) ([]Row, error) {
	var all []Row
	for row, err := range All[Row](rows) {
		if err != nil {
			return nil, err
		}
		all = append(all, row)
	}
	return all, nil
}

// One returns the first row, or [ErrNoResult]. See [All] for the types of Row.
func One[Row any](rows *Rows) (row Row, err error) {
	for row, err = range All[Row](rows) {
		if err == nil && rows.next == rows.size {
			rows.Next() // usually reaches the end, which is cheaper than cancelling
		}
		return row, err
	}
	return row, ErrNoResult
}

// scanner returns a function that stores the current row in the variable that pointer refers to.
func (r *Rows) scanner(pointer any) (func() error, error) {
	if row, ok := pointer.(*[]any); ok {
		return func() error {
			*row = mapCells(r.columns, func(c column) any { return c.at(r.next - 1) })
			return nil
		}, nil
	}
	names := r.Columns()
	pulled := len(names) == 1 && strings.HasPrefix(names[0], "(pull")
	if row, ok := pointer.(*map[string]any); ok && !pulled {
		return func() error {
			*row = make(map[string]any, len(names))
			for i, c := range r.columns {
				(*row)[names[i]] = c.at(r.next - 1)
			}
			return nil
		}, nil
	}
	row := reflect.ValueOf(pointer).Elem()
	switch t := row.Type(); {
	case !pulled && isRecord(t):
		return r.structScanner(row, names)
	case !pulled && t.Kind() == reflect.Pointer && isRecord(t.Elem()):
		buffer := reflect.New(t.Elem()).Elem()
		scan, err := r.structScanner(buffer, names)
		return func() error {
			err := scan()
			row.Set(reflect.New(t.Elem()))
			row.Elem().Set(buffer)
			return err
		}, err
	}
	dest := []any{pointer}
	return func() error { return r.Scan(dest...) }, nil
}

// isRecord distinguishes the caller's structs from values such as time.Time, which have no exported fields.
func isRecord(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && len(fieldsOf(t)) > 0 && !isNullable(t)
}

func (r *Rows) structScanner(row reflect.Value, names []string) (func() error, error) {
	fields, dest := fieldsOf(row.Type()), make([]any, len(names))
	for i, name := range names {
		at := findField(fields, name, slices.Values(names))
		if at < 0 {
			return nil, invalid("%s has no field for the column %s", row.Type(), name).
				withHint("name the columns with :keys, or tag the field")
		}
		dest[i] = row.FieldByIndex(fields[at].index).Addr().Interface()
		if other := slices.Index(dest[:i], dest[i]); other >= 0 {
			return nil, invalid("the columns %s and %s match the same field of %s", names[other], name, row.Type())
		}
	}
	return func() error { return r.Scan(dest...) }, nil
}
