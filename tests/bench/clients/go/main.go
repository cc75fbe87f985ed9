// Command bench measures the Go client next to bare gRPC calls and pgx. It loads the same rows into both databases.
//
//	ANNALS_PROFILE=… go run . -postgres 'postgres://…?sslmode=require' [-rows N] [-calls N]
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"annals.example/annals"
	"annals.example/annals/internal/pb"
)

const (
	database = "bench-go"
	scan     = "[:find ?n ?s ?at :where [?e :row/n ?n] [?e :row/s ?s] [?e :row/at ?at]]"
	point    = "[:find ?s :in $ ?n :where [?e :row/n ?n] [?e :row/s ?s]]"
)

type row struct {
	N  int64     `annals:"row/n"`
	S  string    `annals:"row/s"`
	At time.Time `annals:"row/at"`
}

var ctx = context.Background()

func main() {
	url := flag.String("postgres", "", "connection string, with TLS")
	count, calls := flag.Int("rows", 1_000_000, "rows"), flag.Int("calls", 5000, "point queries")
	flag.Parse()
	client, postgres, bare := must(annals.Connect(ctx)), must(pgx.Connect(ctx, *url)), dial()
	db := must(client.CreateDatabase(ctx, database))
	defer client.DeleteDatabase(ctx, database)
	load(db, postgres, *count)

	measure("scan, annals", *count, func() int { return len(must(annals.Collect[row](db.Query(ctx, scan)))) })
	measure("scan, pgx", *count, func() int {
		return len(must(pgx.CollectRows(must(postgres.Query(ctx, "select n, s, at from bench")), pgx.RowToStructByPos[row])))
	})
	points := func(name string, query func(n int64) string) {
		measure(name, *calls, func() (found int) {
			for i := range *calls {
				if query(int64(i%*count)) == text(i%*count) {
					found++
				}
			}
			return found
		})
	}
	points("point query, annals", func(n int64) string { return must(annals.One[string](db.Query(ctx, point, n))) })
	points("point query, bare gRPC", func(n int64) string {
		input := &pb.QueryInput{Input: &pb.QueryInput_Value{Value: &pb.Value{Kind: &pb.Value_LongValue{LongValue: n}}}}
		query := &pb.QueryRequest{Database: &pb.DatabaseValue{Name: database}, Query: point, Inputs: []*pb.QueryInput{input}}
		request, response := &pb.ReadChunkRequest{Request: &pb.ReadChunkRequest_Query{Query: query}}, &pb.ReadChunkResponse{}
		must(response, bare.Invoke(ctx, "/annals.v1.QueryService/ReadChunk", request, response))
		return string(response.Chunk.Columns[0].GetTexts().GetData())
	})
	points("point query, pgx", func(n int64) (s string) {
		err := postgres.QueryRow(ctx, "select s from bench where n = $1", n).Scan(&s)
		return must(s, err)
	})
}

func text(n int) string { return fmt.Sprintf("row-%d", n) }

func load(db *annals.Database, postgres *pgx.Conn, count int) {
	rows := make([]row, count)
	for n := range rows {
		rows[n] = row{int64(n), text(n), time.Unix(1_700_000_000+int64(n), 0)}
	}
	must(db.Transact(ctx, annals.Attribute("row/n", annals.TypeLong, annals.UniqueIdentity),
		annals.Attribute("row/s", annals.TypeString), annals.Attribute("row/at", annals.TypeInstant)))
	for batch := range slices.Chunk(rows, 5000) {
		must(db.Transact(ctx, batch))
	}
	must(postgres.Exec(ctx, "create temporary table bench (n bigint primary key, s text, at timestamptz)"))
	source := pgx.CopyFromSlice(count, func(n int) ([]any, error) { return []any{rows[n].N, rows[n].S, rows[n].At}, nil })
	must(postgres.CopyFrom(ctx, pgx.Identifier{"bench"}, []string{"n", "s", "at"}, source))
}

// measure prints the rate of the median of five runs.
func measure(name string, expected int, run func() int) {
	times := make([]time.Duration, 5)
	for i := range times {
		started := time.Now()
		if got := run(); got != expected {
			log.Fatalf("%s: %d results instead of %d", name, got, expected)
		}
		times[i] = time.Since(started)
	}
	slices.Sort(times)
	fmt.Printf("%-24s %12.0f per second\n", name, float64(expected)/times[2].Seconds())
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
