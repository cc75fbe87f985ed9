package main

import (
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"annals.example/annals"
)

const (
	queuedJobs    = 100_000 // the producer keeps this many
	producerBatch = 10
	queueWorkers  = 8
	vacuumJobs    = 5000      // the queue is vacuumed after this many
	leaseLimit    = time.Hour // no lease expires, so a job that is handled twice is an error
)

// queue is the job queue of docs/recipes.md, next to the same one with SKIP LOCKED. An operation claims a job, reads it
// and finishes it. The payloads are consecutive numbers.
var queue = schema{
	name: "queue",
	tables: []table{{"job", "payload due", queuedJobs, func(i int64) []any {
		return []any{strconv.FormatInt(i, 10), time.Unix(1_700_000_000+i, 0)}
	}}},
	workloads: []workload{{name: "jobs"}},
	measure:   compareQueues,
}

var queuedPayloads = statement{"[:find ?payload :with ?job :where [?job :job/payload ?payload]]", "select payload from job"}

// A queueSession is a client of the queue.
type queueSession interface {
	enqueue(payloads []string)
	// claim returns the payload of the job that is due first.
	claim(lease string, now time.Time) string
	finish(lease string)
	// vacuum removes what finished jobs have left behind, unless the system does that in time.
	vacuum()
}

// A queueRun is the producer of one system, and the record of its workers.
type queueRun struct {
	mutex    sync.Mutex
	handled  []string
	byWorker map[session]int

	demand   chan struct{} // an element for each finished job
	stopped  chan struct{}
	enqueued int // belongs to the producer until it has stopped
}

func compareQueues(s schema, contenders []system) {
	runs, entries := make([]*queueRun, len(contenders)), make([]entry, len(contenders))
	for i, contender := range contenders {
		runs[i] = &queueRun{
			byWorker: map[session]int{}, demand: make(chan struct{}, 10*producerBatch), stopped: make(chan struct{}), enqueued: queuedJobs,
		}
		go runs[i].produce(contender.connect(), contender.connect())
		entries[i] = entry{s.name + "/jobs", workload{run: runs[i].work}, contender}
	}
	compare(entries, queueWorkers)
	for i, run := range runs {
		close(run.demand)
		<-run.stopped
		run.verify(contenders[i])
	}
}

func (q *queueRun) produce(producer, cleaner session) {
	defer close(q.stopped)
	defer producer.close()
	bloated := make(chan struct{})
	defer close(bloated)
	go func() {
		defer cleaner.close()
		for range bloated {
			cleaner.(queueSession).vacuum()
		}
	}()
	var payloads []string
	for range q.demand {
		if payloads = append(payloads, strconv.Itoa(q.enqueued+len(payloads))); len(payloads) == producerBatch {
			producer.(queueSession).enqueue(payloads)
			q.enqueued, payloads = q.enqueued+producerBatch, nil
			if q.enqueued%vacuumJobs == 0 {
				bloated <- struct{}{}
			}
		}
	}
}

func (q *queueRun) work(worker session, r *rand.Rand) int64 {
	lease := fmt.Sprintf("%016x%016x", r.Uint64(), r.Uint64())
	payload := worker.(queueSession).claim(lease, time.Now())
	worker.(queueSession).finish(lease)
	q.demand <- struct{}{}
	q.mutex.Lock()
	defer q.mutex.Unlock()
	q.handled = append(q.handled, payload)
	q.byWorker[worker]++
	return 0
}

// verify checks that every job was handled once or is still queued, and that no worker was starved.
func (q *queueRun) verify(s system) {
	client, times := s.connect(), make([]int, q.enqueued)
	defer client.close()
	payloads := slices.Clone(q.handled)
	for _, row := range client.query(queuedPayloads) {
		payloads = append(payloads, row[0].(string))
	}
	for _, payload := range payloads {
		times[must(strconv.Atoi(payload))]++
	}
	if job := slices.IndexFunc(times, func(n int) bool { return n != 1 }); job >= 0 {
		log.Fatalf("%s is inconsistent: job %d is handled or queued %d times", s.name, job, times[job])
	}
	fewest := len(q.handled)
	for _, count := range q.byWorker {
		fewest = min(fewest, count)
	}
	share := 100 * fewest * queueWorkers / len(q.handled)
	if len(q.byWorker) < queueWorkers || share < 50 {
		log.Fatalf("%s has starved a worker: %d of them handled jobs, and one only %d%% of the mean", s.name, len(q.byWorker), share)
	}
	fmt.Printf("| queue/jobs, slowest worker relative to the mean | %d | %s | %d%% |%s\n", queueWorkers, s.name, share, strings.Repeat(" |", 7))
}

func (s annalsSession) enqueue(payloads []string) {
	var forms []any
	for _, payload := range payloads {
		forms = append(forms, annals.Entity{"job/payload": payload, "job/due": time.Now()})
	}
	must(s.db.Transact(ctx, forms...))
}

func (s annalsSession) claim(lease string, now time.Time) string {
	must(s.db.Transact(ctx, []any{annals.Keyword("job/claim"), lease, now, now.Add(leaseLimit)}))
	var job struct{ Payload string }
	check(s.db.Entity(ctx, annals.Lookup{Attribute: "job/lease", Value: lease}, &job))
	return job.Payload
}

func (s annalsSession) finish(lease string) {
	must(s.db.Transact(ctx, []any{annals.Keyword("job/finish"), lease}))
}

func (annalsSession) vacuum() {}

func (s postgresSession) enqueue(payloads []string) {
	must(s.Exec(ctx, "insert into job (payload, due) select unnest($1::text[]), now()", payloads))
}

func (s postgresSession) claim(lease string, now time.Time) (payload string) {
	const sql = `update job set lease = $1, due = $3
	             where id = (select id from job where due <= $2 order by due limit 1 for update skip locked) returning payload`
	check(s.QueryRow(ctx, sql, lease, now, now.Add(leaseLimit)).Scan(&payload))
	return payload
}

func (s postgresSession) finish(lease string) {
	if must(s.Exec(ctx, "delete from job where lease = $1", lease)).RowsAffected() != 1 {
		panic("another worker has claimed the job")
	}
}

// A claim scans the index entries of all jobs that have finished since the last vacuum, and autovacuum checks only once
// a minute. Truncation would lock the table.
func (s postgresSession) vacuum() { must(s.Exec(ctx, "vacuum (truncate off) job")) }
