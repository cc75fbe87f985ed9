package main

import (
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

const header = "| workload | clients | system | per second | p50 ms | p99 ms | slowest ms | server µs | client µs | last fifth |\n" +
	"|---|---|---|---|---|---|---|---|---|---|"

var self = strconv.Itoa(os.Getpid())

// A tally is what one system has done in all its turns.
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

// compare runs the entries in turns, so that a change in the speed of the host affects all of them.
func compare(entries []entry, clients int) []tally {
	tallies, sessions := make([]tally, len(entries)), make([][]session, len(entries))
	for i, e := range entries {
		s, w := e.system, e.workload
		for range clients {
			client := s.connect()
			defer client.close()
			sessions[i] = append(sessions[i], client)
		}
		warmUp := tally{added: s.sum(w.count)}
		warmUp.turn(s, sessions[i], w, min(*duration/10, 2*time.Second))
		tallies[i].added = warmUp.added
	}
	for range *rounds {
		for i, e := range entries {
			tallies[i].turn(e.system, sessions[i], e.workload, *duration/time.Duration(*rounds))
		}
	}
	for i, e := range entries {
		e.system.expect("the number of rows after "+e.name, tallies[i].added, e.workload.count)
		fmt.Printf("| %s | %d | %s | %s |\n", e.name, clients, e.system.name, &tallies[i])
	}
	return tallies
}

func (t *tally) turn(s system, sessions []session, w workload, length time.Duration) {
	var running sync.WaitGroup
	var mutex sync.Mutex
	server, client, start := cpuTime(s.processes), cpuTime(self), time.Now()
	for _, session := range sessions {
		running.Add(1)
		go func() {
			defer running.Done()
			random := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
			for begun := time.Since(start); begun < length; begun = time.Since(start) {
				added := w.run(session, random)
				latency := time.Since(start) - begun
				mutex.Lock()
				t.latencies, t.added = append(t.latencies, latency), t.added+added
				t.fifths[min(4, 5*(t.elapsed+begun) / *duration)]++
				mutex.Unlock()
			}
		}()
	}
	running.Wait()
	t.elapsed += time.Since(start)
	t.client += cpuTime(self) - client
	t.server += cpuTimeWhenIdle(s.processes) - server
}

// rate returns the operations per second.
func (t *tally) rate() float64 { return float64(len(t.latencies)) / t.elapsed.Seconds() }

func (t *tally) String() string {
	slices.Sort(t.latencies)
	count := float64(len(t.latencies))
	ms := func(quantile float64) float64 { return t.latencies[int(quantile*(count-1))].Seconds() * 1e3 }
	return fmt.Sprintf("%.0f | %.2f | %.1f | %.0f | %.0f | %.0f | %d%%", t.rate(), ms(0.5), ms(0.99), ms(1),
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
