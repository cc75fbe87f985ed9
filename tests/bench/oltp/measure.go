package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const header = "| workload | clients | system | per second | range | p50 ms | p99 ms | slowest ms | server µs | client µs | last fifth |\n" +
	"|---|---|---|---|---|---|---|---|---|---|---|"

var self = strconv.Itoa(os.Getpid())

// A tally is what one system has done in one run.
type tally struct {
	latencies               []time.Duration
	fifths                  [5]int // operations, by the fifth of the run in which they started
	added                   int64
	elapsed, server, client time.Duration
}

// An entry is a workload on one system, and the name of its row.
type entry struct {
	name     string
	workload workload
	system   system
}

// compare prints and returns the median run of each entry. The entries alternate, so that a change in the speed of the host
// affects all of them. A run is never interrupted, because background work would catch up in the pause.
func compare(entries []entry, clients int) []tally {
	all, medians := make([][]tally, len(entries)), make([]tally, len(entries))
	sessions := make([][]session, len(entries))
	for i, e := range entries {
		for range clients {
			client := e.system.connect()
			defer client.close()
			sessions[i] = append(sessions[i], client)
		}
	}
	for range *runs {
		for i, e := range entries {
			all[i] = append(all[i], e.run(sessions[i]))
		}
	}
	for i, e := range entries {
		sorted := slices.SortedFunc(slices.Values(all[i]), func(a, b tally) int { return cmp.Compare(a.rate(), b.rate()) })
		medians[i] = sorted[len(sorted)/2]
		fmt.Printf("| %s | %d | %s | %.0f | %.0f–%.0f | %s |\n", e.name, clients, e.system.name,
			medians[i].rate(), sorted[0].rate(), sorted[len(sorted)-1].rate(), &medians[i])
	}
	return medians
}

// run warms up, measures, and checks the number of rows.
func (e entry) run(sessions []session) tally {
	s, w, length := e.system, e.workload, *duration
	if w.name == "mixed" && len(sessions) == 16 {
		length = *sustain
	}
	rows := s.sum(w.count)
	rows += measure(s, sessions, w, min(length/10, 2*time.Second)).added
	result := measure(s, sessions, w, length)
	s.expect("the number of rows after "+e.name, rows+result.added, w.count)
	return result
}

func measure(s system, sessions []session, w workload, length time.Duration) (t tally) {
	var running sync.WaitGroup
	var mutex sync.Mutex
	server, client, start := cpuTime(s.processes), cpuTime(self), time.Now()
	for _, session := range sessions {
		running.Go(func() {
			random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
			for begun := time.Since(start); begun < length; begun = time.Since(start) {
				added := w.run(session, random)
				latency := time.Since(start) - begun
				mutex.Lock()
				t.latencies, t.added = append(t.latencies, latency), t.added+added
				t.fifths[5*begun/length]++
				mutex.Unlock()
			}
		})
	}
	running.Wait()
	t.elapsed = time.Since(start)
	t.client = cpuTime(self) - client
	t.server = cpuTimeWhenIdle(s.processes) - server
	return t
}

// rate returns the operations per second.
func (t *tally) rate() float64 { return float64(len(t.latencies)) / t.elapsed.Seconds() }

func (t *tally) String() string {
	slices.Sort(t.latencies)
	count := float64(len(t.latencies))
	ms := func(quantile float64) float64 { return t.latencies[int(quantile*(count-1))].Seconds() * 1e3 }
	return fmt.Sprintf("%.2f | %.1f | %.0f | %.0f | %.0f | %d%%", ms(0.5), ms(0.99), ms(1),
		t.server.Seconds()*1e6/count, t.client.Seconds()*1e6/count, 100*t.fifths[4]/t.fifths[0])
}

// cpuTimeWhenIdle waits for background work, such as an index job or a vacuum, which would delay the next system.
func cpuTimeWhenIdle(processes string) time.Duration {
	const interval = 100 * time.Millisecond
	before := cpuTime(processes)
	for range time.Minute / interval {
		time.Sleep(interval)
		after := cpuTime(processes)
		if after-before < interval/4 {
			break
		}
		before = after
	}
	return before
}

// cpuTime is that of processes and their descendants. It is zero on systems other than Linux.
func cpuTime(processes string) time.Duration {
	const tick = 10 * time.Millisecond
	parents, times := map[string]string{}, map[string]time.Duration{}
	for _, file := range must(filepath.Glob("/proc/[0-9]*/stat")) {
		text, err := os.ReadFile(file)
		if err != nil {
			continue // it has exited
		}
		id := filepath.Base(filepath.Dir(file))
		fields := strings.Fields(string(text[strings.LastIndexByte(string(text), ')')+1:]))
		parents[id] = fields[1]
		for _, ticks := range fields[11:15] { // user and system time, also of the children that have exited
			times[id] += time.Duration(must(strconv.Atoi(ticks))) * tick
		}
	}
	var sum time.Duration
	for id, used := range times {
		for id != "" && !slices.Contains(strings.Fields(processes), id) {
			id = parents[id]
		}
		if id != "" {
			sum += used
		}
	}
	return sum
}
