// Command bench measures the Go client next to a bare gRPC call and pgx. Started by ../run, with ROWS and CALLS.
package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"annals.example/annals"
	"annals.example/annals/internal/pb"
)

const (
	database = "bench"
	scan     = "[:find ?n ?s ?at :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/at ?at]]"
	point    = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]"

	warmUps, runs = 2, 7
)

type row struct {
	N  int64
	S  string
	At time.Time
}

type work struct {
	name string
	run  func() int // returns its number of results
}

var ctx = context.Background()

func main() {
	count, calls := must(strconv.Atoi(os.Args[1])), must(strconv.Atoi(os.Args[2]))
	db, postgres, bare := must(annals.Connect(ctx)).Database(database), must(pgx.Connect(ctx, os.Getenv("POSTGRES_URL"))), dial()

	compare(count,
		work{"scan, annals", func() int { return len(must(annals.Collect[row](db.Query(ctx, scan)))) }},
		work{"scan, pgx", func() int {
			return len(must(pgx.CollectRows(must(postgres.Query(ctx, "select n, s, at from bench")), pgx.RowToStructByPos[row])))
		}})
	points := func(name string, query func(n int64) string) work {
		return work{name, func() (found int) {
			for i := range calls {
				if query(int64(i%count)) == fmt.Sprint("row-", i%count) {
					found++
				}
			}
			return found
		}}
	}
	compare(calls,
		points("point query, annals", func(n int64) string { return must(annals.One[string](db.Query(ctx, point, n))) }),
		points("point query, bare gRPC", func(n int64) string {
			input := &pb.QueryInput{Input: &pb.QueryInput_Value{Value: &pb.Value{Kind: &pb.Value_LongValue{LongValue: n}}}}
			query := &pb.QueryRequest{Database: &pb.DatabaseValue{Name: database}, Query: point, Inputs: []*pb.QueryInput{input}}
			request, response := &pb.ReadChunkRequest{Request: &pb.ReadChunkRequest_Query{Query: query}}, &pb.ReadChunkResponse{}
			must(response, bare.Invoke(ctx, "/annals.v1.QueryService/ReadChunk", request, response))
			return string(response.Chunk.Columns[0].GetTexts().GetData())
		}),
		points("point query, pgx", func(n int64) (s string) {
			err := postgres.QueryRow(ctx, "select s from bench where n = $1", n).Scan(&s)
			return must(s, err)
		}))
}

// compare runs the works in turn, and prints the median of each.
func compare(count int, works ...work) {
	type run struct{ elapsed, cpu time.Duration }
	all := make([][]run, len(works))
	for range warmUps + runs {
		for i, w := range works {
			started, cpu := time.Now(), cpuTime()
			if got := w.run(); got != count {
				log.Fatalf("%s: %d results instead of %d", w.name, got, count)
			}
			all[i] = append(all[i], run{time.Since(started), cpuTime() - cpu})
		}
	}
	for i, w := range works {
		slices.SortFunc(all[i][warmUps:], func(a, b run) int { return cmp.Compare(a.elapsed, b.elapsed) })
		median, n := all[i][warmUps+runs/2], float64(count)
		fmt.Printf("  %-28s%10.0f per second%10.3f us CPU\n", w.name, n/median.elapsed.Seconds(), median.cpu.Seconds()*1e6/n)
	}
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	must(&usage, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func dial() *grpc.ClientConn {
	profile, roots := must(annals.LoadProfile(os.Getenv("ANNALS_PROFILE"))), x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(profile.CA)))
	config := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(profile.Cert, profile.Key))}}
	return must(grpc.NewClient(profile.Endpoints[0], grpc.WithTransportCredentials(credentials.NewTLS(config))))
}

func must[V any](value V, err error) V {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
