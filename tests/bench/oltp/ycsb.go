package main

import (
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"

	"annals.example/annals"
)

const loadedRecords = 50_000

var records = table{"record", "id f0 f1 f2 f3 f4 f5 f6 f7 f8 f9", loadedRecords, func(i int64) []any {
	row := []any{i}
	for range 10 {
		row = append(row, randomField())
	}
	return row
}}

// ycsb has the six core mixes of the Yahoo! Cloud Serving Benchmark, on records of ten fields with 100 bytes each.
// In D, a client reads its own latest record.
var ycsb = schema{
	name:   "ycsb",
	tables: []table{records},
	workloads: []workload{
		mix("a", 50, readRecord, updateRecord),
		mix("b", 95, readRecord, updateRecord),
		mix("c", 100, readRecord, nil),
		mix("d", 95, readLatestRecord, insertRecord),
		mix("e", 95, scanRecords, insertRecord),
		mix("f", 50, readRecord, readAndUpdateRecord),
	},
}

func mix(name string, readPercent int, read, write func(session, *rand.Rand) int64) workload {
	return workload{name, func(s session, r *rand.Rand) int64 {
		if r.IntN(100) < readPercent {
			return read(s, r)
		}
		return write(s, r)
	}, rowCount("record", "id")}
}

func randomField() string {
	var bytes [50]byte
	for i := range bytes {
		bytes[i] = byte(rand.Uint32())
	}
	return hex.EncodeToString(bytes[:])
}

// popularKey has a Zipf distribution with exponent 1, scattered over the keys.
func popularKey(r *rand.Rand) int64 {
	return int64(math.Pow(loadedRecords, r.Float64())) * 7919 % loadedRecords
}

var recordByID = statement{"[:find (pull ?r [*]) :in $ ?id :where [?r :record/id ?id]]", "select * from record where id = $1"}

// latestKeys has the key that each client inserted last, by its generator.
var latestKeys sync.Map

func readRecord(s session, r *rand.Rand) int64 {
	s.query(recordByID, popularKey(r))
	return 0
}

func readLatestRecord(s session, r *rand.Rand) int64 {
	key, _ := latestKeys.LoadOrStore(r, loadedRecords-1)
	s.query(recordByID, key)
	return 0
}

func scanRecords(s session, r *rand.Rand) int64 {
	s.query(statement{
		"[:find ?id (pull ?r [*]) :in $ ?first ?n :where [?r :record/id ?id] [(>= ?id ?first)] :order-by ?id :limit ?n]",
		"select * from record where id >= $1 order by id limit $2",
	}, popularKey(r), 1+r.Int64N(100))
	return 0
}

func insertRecord(s session, r *rand.Rand) int64 {
	row := records.row(loadedRecords + r.Int64N(1<<62))
	s.write([]any{records.entity(row)}, "insert into record values ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)", row...)
	latestKeys.Store(r, row[0])
	return 1
}

func updateRecord(s session, r *rand.Rand) int64 {
	updateField(s, r, popularKey(r))
	return 0
}

func readAndUpdateRecord(s session, r *rand.Rand) int64 {
	key := popularKey(r)
	s.query(recordByID, key)
	updateField(s, r, key)
	return 0
}

func updateField(s session, r *rand.Rand, key int64) {
	field, value := fmt.Sprint("f", r.IntN(10)), randomField()
	s.write([]any{annals.Add(ref("record", key), "record/"+field, value)}, "update record set "+field+" = $2 where id = $1", key, value)
}
