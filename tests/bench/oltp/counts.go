package main

import (
	_ "embed"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
)

const (
	// The first calls fill the caches, and run before the instrumentation starts, which is faster.
	fillingCalls = 2000
	warmUpCalls  = 100
	countedCalls = 500
	// toleratedRise is by how much a count may exceed the recorded one.
	toleratedRise = 1.03
)

// recordedCounts has the instructions of each call in Annals, as built with the profile perf.
//
//go:embed callgrind/recorded.txt
var recordedCounts string

func crates(name, expression string) layer {
	return layer{name, regexp.MustCompile(`^<?&?(mut )?(` + expression + `)`)}
}

var (
	layers = []layer{
		crates("allocator", `_?mi_|__rustc::__rust_\w*alloc|palloc|repalloc|pfree|MemoryContext|AllocSet`),
		crates("TLS", `rustls|tokio_rustls|ring\b|ring_|aws_lc|.*/lib(ssl|crypto)\.so`),
		crates("HTTP/2", `h2:|hyper|http:|http_body|tonic|tower|axum`),
		crates("runtime", `tokio|mio:`),
		crates("messages", `prost|annals_(wire|edn|formats)`),
		crates("telemetry", `tracing|metrics|prometheus|opentelemetry`),
		crates("Raft", `openraft|raft_log|annals_transactor::raft`),
		crates("query", `annals_query`),
		crates("data", `annals_(db|store)`),
		crates("server", `annals`),
	}
	allocations = regexp.MustCompile(`^(__rustc::__rust_(re)?alloc(_zeroed)?|(re)?palloc0?|MemoryContextAlloc\w*)$`)
	handOffs    = regexp.MustCompile(`^wait_for_futex$`)
	waits       = regexp.MustCompile(`^(wait_for_futex|mio::.*::poll|WaitEventSetWait)$`)
	commits     = regexp.MustCompile(`^fdatasync$`)
	headers     = regexp.MustCompile(`^h2::hpack::decoder::Decoder::decode$`)
)

func callCount(f *function) float64 { return f.calls }

// countCalls replaces the timed comparison if the servers run under Callgrind.
func countCalls(s schema, contenders []system) {
	heading := "| call | system | instructions | L1 misses | last-level misses | allocations | system calls | wake-ups |"
	for _, l := range layers {
		heading += " " + l.name + " |"
	}
	fmt.Printf("%s other |\n|%s\n", heading, strings.Repeat("---|", 9+len(layers)))
	var failures []string
	for _, contender := range contenders {
		client, transactions := contender.connect(), 0.0
		for i, w := range s.workloads {
			random := rand.New(rand.NewPCG(1, uint64(i)))
			repeat := func(times int) {
				for range times {
					w.run(client, random)
				}
			}
			repeat(fillingCalls)
			p := observe(contender, client, w.name, func() { repeat(warmUpCalls) }, func() { repeat(countedCalls) })
			printCounts(w.name, contender.name, p, countedCalls)
			if p.sum(commits, callCount) > 0 {
				transactions += fillingCalls + warmUpCalls + countedCalls
			}
			if contender.name == "annals" {
				failures = append(failures, deviations(w.name, p)...)
			}
		}
		if contender.name == "annals" && transactions > 0 {
			p := observe(contender, client, "index-job", func() {}, backUp)
			printCounts("index-job", contender.name, p, transactions)
			failures = append(failures, rise("index-job", p.events["Ir"]/transactions)...)
		}
		client.close()
	}
	if len(failures) > 0 {
		log.Fatal(strings.Join(failures, "\n"))
	}
}

// backUp makes Annals index its novelty, and copies the new segments.
func backUp() {
	if output, err := exec.Command(os.Getenv("ANNALS"), "backup", "calls", os.Getenv("CALLS_BACKUP")).CombinedOutput(); err != nil {
		panic(fmt.Sprintf("annals backup: %v: %s", err, output))
	}
}

func printCounts(call, system string, p callgrindProfile, calls float64) {
	e := p.events
	fmt.Printf("| %s | %s | %.0f | %.0f | %.0f | %.0f | %.1f | %.1f |", call, system, e["Ir"]/calls,
		(e["I1mr"]+e["D1mr"]+e["D1mw"])/calls, (e["ILmr"]+e["DLmr"]+e["DLmw"])/calls,
		p.sum(allocations, callCount)/calls, systemCalls(p)/calls, p.sum(waits, callCount)/calls)
	for _, instructions := range p.byLayer(layers) {
		fmt.Printf(" %.0f |", instructions/calls)
	}
	fmt.Println()
}

// systemCalls counts the calls of the C library's wrappers, because Callgrind's own count includes the warm-up. Reads of
// the clock are system calls only under Valgrind.
func systemCalls(p callgrindProfile) (count float64) {
	for _, f := range p.functions {
		if strings.Contains(f.object, "/libc.") && f.systemCalls > f.calls/2 && !strings.Contains(f.name, "time") {
			count += f.calls
		}
	}
	return count
}

// deviations lists how the calls of a profile left the usual path, or exceeded their recorded count.
func deviations(call string, p callgrindProfile) (found []string) {
	if p.sum(headers, callCount) > countedCalls/20 {
		found = append(found, call+" was not multiplexed")
	}
	if p.sum(commits, callCount) == 0 && p.sum(handOffs, callCount) > countedCalls/20 {
		found = append(found, call+" did not run inline")
	}
	return append(found, rise(call, p.events["Ir"]/countedCalls)...)
}

// rise reports a count that exceeds the recorded one, if that is checked.
func rise(call string, count float64) []string {
	recorded := regexp.MustCompile(`(?m)^` + call + ` +(\d+)$`).FindStringSubmatch(recordedCounts)[1]
	if *checkCounts && count > toleratedRise*must(strconv.ParseFloat(recorded, 64)) {
		return []string{fmt.Sprintf("%s has risen from %s to %.0f instructions", call, recorded, count)}
	}
	return nil
}
