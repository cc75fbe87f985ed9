package main

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// A function is one of a Callgrind profile.
type function struct {
	name, object string
	instructions float64 // without those of the functions that it calls
	calls        float64
	systemCalls  float64
	callers      map[*function]float64 // the instructions of all calls from each, including those of nested calls
}

// A callgrindProfile is what a process has executed while it was observed.
type callgrindProfile struct {
	events    map[string]float64
	functions map[string]*function
}

// observe profiles the process that serves client while it runs warmUp and then work. Only the latter is counted.
func observe(server system, client session, name string, warmUp, work func()) callgrindProfile {
	file := filepath.Join(os.Getenv("CALLGRIND_PROFILES"), server.name+"-"+name)
	pid := server.processes
	if server.name == "postgres" {
		warmUp()
		pid = fmt.Sprint(client.query(statement{sql: "select pg_backend_pid()"})[0][0])
		work()
		client.query(statement{sql: "select pg_postmaster_start_time()"})
	} else {
		command(pid, "instrumentation", "on")
		warmUp()
		command(pid, "zero")
		work()
		command(pid, "dump")
		command(pid, "instrumentation", "off")
	}
	dumps := must(filepath.Glob(filepath.Join(os.Getenv("CALLGRIND_DUMPS"), pid+".*")))
	if len(dumps) != 1 {
		panic(fmt.Sprintf("process %s wrote %d profiles", pid, len(dumps)))
	}
	// Unlike Valgrind, c++filt keeps the hashes that tell the instances of a generic function apart.
	demangle := exec.Command("c++filt")
	demangle.Stdin = bytes.NewReader(must(os.ReadFile(dumps[0])))
	text := must(demangle.Output())
	check(os.WriteFile(file, text, 0o644))
	check(os.Remove(dumps[0]))
	return parseProfile(string(text))
}

// command sends a monitor command to Callgrind, and waits until it is done.
func command(pid string, words ...string) {
	if output, err := exec.Command("vgdb", append([]string{"--pid=" + pid}, words...)...).CombinedOutput(); err != nil {
		panic(fmt.Sprintf("vgdb %v: %v: %s", words, err, output))
	}
}

var hashes = regexp.MustCompile(`::h[0-9a-f]{16}|\[[0-9a-f]+\]`)

// parseProfile reads a profile without compressed strings and positions.
func parseProfile(text string) callgrindProfile {
	p := callgrindProfile{map[string]float64{}, map[string]*function{}}
	named := func(object, name string) *function {
		key := object + " " + name
		if p.functions[key] == nil {
			p.functions[key] = &function{name: hashes.ReplaceAllString(name, ""), object: object, callers: map[*function]float64{}}
		}
		return p.functions[key]
	}
	number := func(field string) float64 { return must(strconv.ParseFloat(field, 64)) }
	var events []string
	var object, calleeObject string
	var current, callee *function
	for _, line := range strings.Split(text, "\n") {
		key, value, _ := strings.Cut(line, "=")
		switch {
		case strings.HasPrefix(line, "events:"):
			events = strings.Fields(line)[1:]
		case key == "ob":
			object = value
		case key == "fn":
			current = named(object, value)
		case key == "cob":
			calleeObject = value
		case key == "cfn":
			callee, calleeObject = named(cmp.Or(calleeObject, object), value), ""
		case key == "calls":
			callee.calls += number(strings.Fields(value)[0])
		case line == "" || line[0] < '0' || line[0] > '9' || !strings.Contains(line, " "):
		case callee != nil:
			callee.callers[current] += number(strings.Fields(line)[1])
			callee = nil
		default:
			costs := strings.Fields(line)[1:]
			if strings.HasSuffix(current.object, "slow_clock.so") {
				continue
			}
			current.instructions += number(costs[0])
			for i, cost := range costs {
				p.events[events[i]] += number(cost)
				if events[i] == "sysCount" {
					current.systemCalls += number(cost)
				}
			}
		}
	}
	return p
}

// sum adds a figure of the functions whose name matches.
func (p callgrindProfile) sum(names *regexp.Regexp, figure func(*function) float64) (sum float64) {
	for _, f := range p.functions {
		if names.MatchString(f.name) {
			sum += figure(f)
		}
	}
	return sum
}

// A layer is a part of a server. Its expression matches the name of a function, or the path of a shared library.
type layer struct {
	name    string
	matches *regexp.Regexp
}

// byLayer divides the instructions among the layers, and returns those that remain last. A function outside all of
// them, such as memcpy or a method of Vec, belongs to its callers, in proportion to their use of it.
func (p callgrindProfile) byLayer(layers []layer) []float64 {
	totals, layerOf, pending := make([]float64, len(layers)+1), map[*function]int{}, map[*function]float64{}
	for _, f := range p.functions {
		pending[f] = f.instructions
		for i := len(layers) - 1; i >= 0; i-- {
			if layers[i].matches.MatchString(f.name) || strings.Contains(f.object, ".so") && layers[i].matches.MatchString(f.object) {
				layerOf[f] = i
			}
		}
	}
	const maxDepth = 50
	for depth := 0; len(pending) > 0; depth++ {
		next := map[*function]float64{}
		for f, instructions := range pending {
			var used float64
			for _, inclusive := range f.callers {
				used += inclusive
			}
			if i, isInLayer := layerOf[f]; isInLayer {
				totals[i] += instructions
			} else if used == 0 || depth == maxDepth {
				totals[len(layers)] += instructions
			} else {
				for caller, inclusive := range f.callers {
					next[caller] += instructions * inclusive / used
				}
			}
		}
		pending = next
	}
	return totals
}
