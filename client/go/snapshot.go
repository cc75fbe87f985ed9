package annals

import (
	"slices"

	"annals.example/annals/internal/pb"
)

// A Snapshot is the result of a [Subscription] at one basis. It is immutable. Maps and slices in its rows are shared
// with other snapshots, so do not modify them.
type Snapshot struct {
	T int64 // the basis
	// Err is set if the query fails at this basis. The subscription continues, and its result counts as empty.
	Err error
	// Entered and Left are the entities that a scope has gained and lost since the previous snapshot, in order.
	Entered, Left []int64

	result, previous *result
	added, removed   []*row
}

// A Fact is a datom of a scope.
type Fact struct {
	E int64
	A Keyword
	V any
}

// Rows returns the complete result, for [All], [Collect] or [One]. A pull has a row per entity, and the rows of a scope
// fit [Fact]. If the snapshot has an error, reading the rows returns it.
func (s *Snapshot) Rows() *Rows {
	if s.Err != nil {
		return &Rows{err: s.Err}
	}
	return s.view(s.result.header, s.result.rows())
}

// Added returns the rows that the previous snapshot did not have. For a scope, they include all datoms of the entities
// that entered.
func (s *Snapshot) Added() *Rows { return s.view(s.result.header, s.added) }

// Removed returns the rows that only the previous snapshot had. For a scope, they include all datoms of the entities
// that left.
func (s *Snapshot) Removed() *Rows { return s.view(s.previous.header, s.removed) }

// Entities returns the datoms of every member of a scope, by entity id.
func (s *Snapshot) Entities() map[int64][]Fact {
	entities := map[int64][]Fact{}
	for _, id := range s.result.members() {
		entities[id] = s.Entity(id)
	}
	return entities
}

// Entity returns the datoms of one member of a scope, or nil if it is not a member.
func (s *Snapshot) Entity(id int64) (facts []Fact) {
	for _, datom := range s.result.datomsOf(id) {
		attribute, _ := datom.cells[1].(Keyword)
		facts = append(facts, Fact{id, attribute, datom.cells[2]})
	}
	return facts
}

func (s *Snapshot) view(header *pb.ResultHeader, rows []*row) *Rows {
	columns := make([]column, len(header.GetColumns()))
	for i := range columns {
		columns[i] = mapCells(rows, func(r *row) any { return r.cells[i] })
	}
	header = &pb.ResultHeader{Columns: header.GetColumns(), ReturnKeys: header.GetReturnKeys(), BasisT: uint64(s.T)}
	return &Rows{header: header, columns: columns, size: len(rows)}
}

// newSnapshot compares two results, skipping the parts that they share. previous is nil for the first snapshot.
func newSnapshot(t uint64, previous, current *result) *Snapshot {
	if previous == nil {
		previous = &result{}
	}
	s := &Snapshot{T: int64(t), result: current, previous: previous}
	if current.err != nil {
		s.Err = current.err
	}
	oldBlocks, newBlocks := unshared(previous.blocks, current.blocks, itself)
	before, after := flatten(oldBlocks), flatten(newBlocks)
	for _, id := range current.changedMembers(previous) {
		oldDatoms, newDatoms := previous.datomsOf(id), current.datomsOf(id)
		before, after = append(before, oldDatoms...), append(after, newDatoms...)
		if oldDatoms == nil {
			s.Entered = append(s.Entered, id)
		} else if newDatoms == nil {
			s.Left = append(s.Left, id)
		}
	}
	// Comparing pointers first spares most rows the slow comparison.
	before, after = unshared(before, after, itself)
	s.removed, s.added = unshared(before, after, (*row).key)
	return s
}

// differs reports whether the snapshot has other rows, another order or another error than the previous one.
func (s *Snapshot) differs() bool {
	if len(s.added) > 0 || len(s.removed) > 0 {
		return true
	}
	if old, now := s.previous.err, s.result.err; old != nil || now != nil {
		return old == nil || now == nil || old.Code != now.Code || old.Message != now.Message
	}
	return !slices.EqualFunc(flatten(s.previous.blocks), flatten(s.result.blocks), func(a, b *row) bool {
		return a == b || a.key() == b.key()
	})
}

func itself[V any](value V) V { return value }

// unshared returns both multisets without their intersection.
func unshared[V any, K comparable](left, right []V, key func(V) K) (onlyLeft, onlyRight []V) {
	if len(left) == 0 || len(right) == 0 {
		return left, right
	}
	leftKeys, surplus := mapCells(left, key), make(map[K]int, len(left))
	for _, k := range leftKeys {
		surplus[k]++
	}
	for _, value := range right {
		if k := key(value); surplus[k] > 0 {
			surplus[k]--
		} else {
			onlyRight = append(onlyRight, value)
		}
	}
	for i, k := range leftKeys {
		if surplus[k] > 0 {
			surplus[k]--
			onlyLeft = append(onlyLeft, left[i])
		}
	}
	return onlyLeft, onlyRight
}
