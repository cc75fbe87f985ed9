package annals

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"annals.example/annals/internal/pb"
)

const (
	blockRows   = 256
	bucketCount = 251 // a prime, so that regularly spaced entity ids spread evenly
)

// A result is the immutable state of a subscription. It consists of small parts, which its successor shares unless
// they change. So an update is prepared without a lock, and comparing two results skips what they share.
type result struct {
	header  *pb.ResultHeader
	err     *Error
	blocks  []*block  // the rows of a query or a pull
	buckets []*bucket // the members of a scope, by id; nil or of length bucketCount
}

type row struct{ cells []any }

// A block is a run of rows. Every block but the last has at least half of blockRows.
type block struct{ rows []*row }

// A bucket has the datoms of some members of a scope.
type bucket struct{ datoms map[int64][]*row }

var scopeHeader = &pb.ResultHeader{Columns: []*pb.ColumnInfo{{Name: "e"}, {Name: "a"}, {Name: "v"}}}

// pullHeader replaces that of the server, so that the column fills a struct as a pull expression of a query does.
var pullHeader = &pb.ResultHeader{Columns: []*pb.ColumnInfo{{Name: "(pull)"}}}

// withSplices returns the result of a query or a pull after a change.
func (r *result) withSplices(change *pb.LiveChange, d *decoder) *result {
	next := &result{header: change.Header}
	if !change.Reset_ {
		next = &result{header: r.header, err: r.err, blocks: slices.Clone(r.blocks)}
	}
	inserted := d.rows(change.Rows, len(next.header.GetColumns()))
	for _, splice := range change.Splices {
		if !d.require(int(splice.Inserted) <= len(inserted)) ||
			!d.require(next.splice(int(splice.At), int(splice.Removed), inserted[:splice.Inserted])) {
			break
		}
		inserted = inserted[splice.Inserted:]
	}
	return next
}

// splice replaces the affected blocks. It returns false if the rows to remove do not exist.
func (r *result) splice(at, removed int, inserted []*row) bool {
	first := 0
	for ; first < len(r.blocks)-1 && at >= len(r.blocks[first].rows); first++ {
		at -= len(r.blocks[first].rows)
	}
	var rows []*row
	end := first
	for ; end < len(r.blocks) && (len(rows) < at+removed || len(rows)-removed < blockRows/2); end++ {
		rows = append(rows, r.blocks[end].rows...)
	}
	if at+removed > len(rows) {
		return false
	}
	rows = slices.Replace(rows, at, at+removed, inserted...)
	blocks := make([]*block, (len(rows)+blockRows-1)/blockRows)
	for i := range blocks {
		blocks[i] = &block{slices.Clone(rows[len(rows)*i/len(blocks) : len(rows)*(i+1)/len(blocks)])}
	}
	r.blocks = slices.Replace(r.blocks, first, end, blocks...)
	return true
}

// withDatoms returns the result of a scope after a change.
func (r *result) withDatoms(change *pb.LiveChange, d *decoder) *result {
	if change.Reset_ {
		r = &result{}
	}
	next := &result{header: scopeHeader, err: r.err, buckets: make([]*bucket, bucketCount)}
	copy(next.buckets, r.buckets)
	set := func(id int64, datoms []*row) {
		at := bucketOf(id)
		if shared := r.bucket(at); next.buckets[at] == shared {
			next.buckets[at] = &bucket{make(map[int64][]*row, len(shared.members())+1)}
			maps.Copy(next.buckets[at].datoms, shared.members())
		}
		if next.buckets[at].datoms[id] = datoms; len(datoms) == 0 {
			delete(next.buckets[at].datoms, id)
		}
	}
	for _, id := range change.Left {
		set(int64(id), nil)
	}
	for id, retracted := range d.byEntity(change.Retracted) {
		kept, _ := unshared(next.datomsOf(id), retracted, (*row).key)
		set(id, kept)
	}
	for id, asserted := range d.byEntity(change.Asserted) {
		set(id, slices.Concat(next.datomsOf(id), asserted))
	}
	return next
}

func (r *result) rows() []*row {
	rows := flatten(r.blocks)
	for _, id := range r.members() {
		rows = append(rows, r.datomsOf(id)...)
	}
	return rows
}

func (r *result) members() []int64 { return r.changedMembers(&result{}) }

// changedMembers returns the entities whose datoms may differ between two results, in order.
func (r *result) changedMembers(previous *result) (ids []int64) {
	for at := range max(len(r.buckets), len(previous.buckets)) {
		if r.bucket(at) == previous.bucket(at) {
			continue
		}
		before, after := previous.bucket(at).members(), r.bucket(at).members()
		for id, datoms := range after {
			if !slices.Equal(datoms, before[id]) {
				ids = append(ids, id)
			}
		}
		for id := range before {
			if after[id] == nil {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return ids
}

func (r *result) datomsOf(id int64) []*row { return r.bucket(bucketOf(id)).members()[id] }

func (r *result) bucket(at int) *bucket {
	if r.buckets == nil {
		return nil
	}
	return r.buckets[at]
}

func (b *bucket) members() map[int64][]*row {
	if b == nil {
		return nil
	}
	return b.datoms
}

func bucketOf(id int64) int { return int(uint64(id) % bucketCount) }

func flatten(blocks []*block) (rows []*row) {
	for _, b := range blocks {
		rows = append(rows, b.rows...)
	}
	return rows
}

func (d *decoder) rows(chunk *pb.Chunk, width int) []*row {
	if chunk.GetRowCount() == 0 {
		return nil
	}
	columns := d.chunk(chunk, width)
	if d.err != nil {
		return nil
	}
	rows := make([]*row, chunk.RowCount)
	for i := range rows {
		rows[i] = &row{mapCells(columns, func(c column) any { return c.at(i) })}
	}
	return rows
}

func (d *decoder) byEntity(chunk *pb.Chunk) map[int64][]*row {
	datoms := map[int64][]*row{}
	for _, datom := range d.rows(chunk, len(scopeHeader.Columns)) {
		id, ok := datom.cells[0].(int64)
		d.require(ok)
		datoms[id] = append(datoms[id], datom)
	}
	return datoms
}

// key returns a string that is the same for two rows if and only if their values have the same types and contents.
func (r *row) key() string { return string(appendKey(nil, r.cells)) }

func appendKey(key []byte, value any) []byte {
	switch v := value.(type) {
	case []any:
		key = append(key, '[')
		for _, element := range v {
			key = appendKey(key, element)
		}
		return append(key, ']')
	case Set:
		return appendKey(append(key, '#'), []any(v))
	case Entity:
		key = append(key, '{')
		for _, name := range slices.Sorted(maps.Keys(v)) {
			key = appendKey(appendKey(key, name), v[name])
		}
		return append(key, '}')
	case Map:
		key = append(key, '{')
		for _, entry := range v {
			key = appendKey(key, entry[:])
		}
		return append(key, '}')
	case Tagged:
		return appendKey(appendKey(append(key, '#'), v.Tag), v.Value)
	case time.Time:
		return fmt.Appendf(key, "@%d ", v.UnixMilli())
	}
	return fmt.Appendf(key, "%T%q", value, fmt.Sprint(value))
}
