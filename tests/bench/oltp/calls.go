package main

import (
	"fmt"
	"math/rand/v2"
	"time"

	"annals.example/annals"
)

const (
	callClients   = 10_000
	callPurchases = 20_000
)

var clientRows = table{
	"client", "id name email street city phone note credit visits rating active joined", callClients,
	func(i int64) []any {
		return []any{
			i, fmt.Sprint("Client ", i), fmt.Sprintf("c%d@example.com", i), fmt.Sprint(i%500, " High Street"),
			fmt.Sprint("City ", i%100), fmt.Sprintf("+1 555 %07d", i%9_999_991), postText(i)[:60],
			1_000_000, i % 50, float64(i%40) / 8, i%3 > 0, time.Unix(1_700_000_000+i%1_000_000, 0),
		}
	},
}

// calls has one workload for each kind of short call. `run counts` counts what they execute.
var calls = schema{
	name: "calls",
	tables: []table{
		clientRows,
		{"purchase", "id client amount", callPurchases, func(i int64) []any {
			return []any{i, ref("client", i*7919%callClients), 1 + i%100}
		}},
	},
	workloads: []workload{
		reading("point-query", callClients, statement{
			"[:find ?name ?credit :in $ ?id :where [?c :client/id ?id] [?c :client/name ?name] [?c :client/credit ?credit]]",
			"select name, credit from client where id = $1",
		}),
		reading("wide-pull", callClients, statement{
			"[:find (pull ?c [*]) :in $ ?id :where [?c :client/id ?id]]", "select * from client where id = $1",
		}),
		reading("page-with-join", callPurchases-20, statement{
			`[:find ?id ?amount ?name :in $ ?first
			  :where [?p :purchase/id ?id] [(>= ?id ?first)] [?p :purchase/amount ?amount]
			         [?p :purchase/client ?c] [?c :client/name ?name]
			  :order-by ?id :limit 20]`,
			`select p.id, amount, name from purchase p join client c on c.id = client
			 where p.id >= $1 order by p.id limit 20`,
		}),
		{name: "update", run: updateClient},
		{"insert", insertClient, rowCount("client", "id")},
		{"stored-function", buy, rowCount("purchase", "id")},
	},
}

func reading(name string, keys int64, query statement) workload {
	return workload{name: name, run: func(s session, r *rand.Rand) int64 {
		s.query(query, r.Int64N(keys))
		return 0
	}}
}

func updateClient(s session, r *rand.Rand) int64 {
	id, visits := r.Int64N(callClients), r.Int64N(1<<30)
	s.write([]any{annals.Add(ref("client", id), "client/visits", visits)}, "update client set visits = $2 where id = $1", id, visits)
	return 0
}

func insertClient(s session, r *rand.Rand) int64 {
	row := clientRows.row(callClients + r.Int64N(1<<50))
	s.write([]any{clientRows.entity(row)}, "insert into client values ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, $12)", row...)
	return 1
}

func buy(s session, r *rand.Rand) int64 {
	s.call("buy", callPurchases+r.Int64N(1<<50), r.Int64N(callClients), 1+r.Int64N(100))
	return 1
}
