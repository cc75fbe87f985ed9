// Command oltp runs short transactions and reads through the Go client and through pgx. The script `run` starts it.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"regexp"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"time"
)

var (
	only     = flag.String("only", "", "run the workloads that match this `expression`, such as ledger/transfers$")
	clients  = flag.String("clients", "1,16,64", "the `numbers` of concurrent clients")
	systems  = flag.String("systems", "annals,postgres", "the `names` of the systems")
	duration = flag.Duration("duration", 20*time.Second, "the time of a run")
	sustain  = flag.Duration("sustained", 3*time.Minute, "the time of a run of mixed transactions with 16 clients")
	runs     = flag.Int("runs", 1, "the number of runs of each system, of which the median and the range are shown")
	noDatoms = flag.Bool("without-datoms", false, "omit the datoms from the reports of Annals")
	relaxed  = flag.Bool("session", false, "read from Annals at the level session, instead of the default")
	history  = flag.Bool("keep-history", false, "keep the history of all attributes, also those of the queue")
	profile  = flag.String("cpuprofile", "", "write a CPU profile of this program to the `file`")

	checkCounts = flag.Bool("check", false, "fail if the instructions of a call exceed those in callgrind/recorded.txt by 3%")
)

var ctx = context.Background()

// A schema is a data set with its workloads. Its definitions are in the directory schemas.
type schema struct {
	name      string
	tables    []table
	workloads []workload
	// Each invariant is a list of queries for one number, whose sum no workload changes.
	invariants map[string][]statement
	// measure replaces the usual comparison of each workload, if it is set.
	measure func(schema, []system)
}

// A table generates rows. In Annals, a column is the attribute TABLE/COLUMN.
type table struct {
	name, columns string
	rows          int64
	row           func(i int64) []any
}

// A statement is the same query in both languages.
type statement struct{ datalog, sql string }

// A workload runs one random operation, and returns how many rows that added to the result of count.
type workload struct {
	name  string
	run   func(session, *rand.Rand) int64
	count statement
}

// A system is a server with the data of one schema.
type system struct {
	name      string
	processes string // the ids of the ancestors of its processes
	connect   func() session
}

// A session is one client. Any error ends the benchmark.
type session interface {
	// query returns the rows, of which there must be at least one.
	query(s statement, args ...any) [][]any
	// call calls a stored function.
	call(function string, args ...any)
	// write commits forms, or the equivalent SQL statement.
	write(forms []any, sql string, args ...any)
	// transaction runs body in a serializable transaction, again after each conflict.
	transaction(body func(session))
	close()
}

func main() {
	flag.Parse()
	if *profile != "" {
		check(pprof.StartCPUProfile(must(os.Create(*profile))))
		defer pprof.StopCPUProfile()
	}
	selected := regexp.MustCompile(*only)
	schemas := []schema{ledger, wholesale, market, ycsb, tickets, forum, orders, queue, calls}
	if os.Getenv("CALLGRIND_DUMPS") != "" {
		calls.measure = countCalls
		schemas = []schema{calls}
	} else if fmt.Println(header); selected.MatchString("floor") {
		for _, count := range clientCounts() {
			measureFloor(count)
		}
	}
	for _, s := range schemas {
		s.workloads = slices.DeleteFunc(s.workloads, func(w workload) bool { return !selected.MatchString(s.name + "/" + w.name) })
		if len(s.workloads) > 0 {
			s.run()
		}
	}
}

func (s schema) run() {
	var contenders []system
	for _, name := range strings.Split(*systems, ",") {
		open := map[string]func(schema) system{"annals": openAnnals, "postgres": openPostgres}[name]
		if open == nil {
			log.Fatalf("unknown system %q", name)
		}
		contender := open(s)
		contenders = append(contenders, contender)
		for invariant, terms := range s.invariants {
			defer contender.expect(invariant, contender.sum(terms...), terms...)
		}
	}
	if s.measure != nil {
		s.measure(s, contenders)
		return
	}
	for _, w := range s.workloads {
		var entries []entry
		for _, contender := range contenders {
			entries = append(entries, entry{s.name + "/" + w.name, w, contender})
		}
		for _, count := range clientCounts() {
			compare(entries, count)
		}
	}
}

func clientCounts() (counts []int) {
	for _, count := range strings.Split(*clients, ",") {
		counts = append(counts, must(strconv.Atoi(count)))
	}
	return counts
}

// sum adds the results of queries for one number each.
func (s system) sum(terms ...statement) (sum int64) {
	client := s.connect()
	defer client.close()
	for _, term := range terms {
		if term.sql != "" {
			sum += client.query(term)[0][0].(int64)
		}
	}
	return sum
}

func (s system) expect(what string, expected int64, terms ...statement) {
	if actual := s.sum(terms...); actual != expected {
		log.Fatalf("%s is inconsistent: %s is %d instead of %d", s.name, what, actual, expected)
	}
}

// total is the sum of a column, multiplied by sign.
func total(sign int, table, column string) statement {
	return statement{
		fmt.Sprintf("[:find (sum ?x) :with ?e :where [?e :%s/%s ?v] [(* ?v %d) ?x]]", table, column, sign),
		fmt.Sprintf("select sum(%s * %d)::bigint from %s", column, sign, table),
	}
}

// rowCount counts the rows in which a column has a value.
func rowCount(table, column string) statement {
	return statement{
		fmt.Sprintf("[:find (count ?e) :where [?e :%s/%s]]", table, column),
		fmt.Sprintf("select count(%s) from %s", column, table),
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[V any](value V, err error) V {
	check(err)
	return value
}

// catch returns the error that body passes to check.
func catch(body func()) (err error) {
	defer func() {
		cause := recover()
		if err, _ = cause.(error); err == nil && cause != nil {
			panic(cause)
		}
	}()
	body()
	return nil
}
