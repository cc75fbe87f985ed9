package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"

	"annals.example/annals"
)

const (
	orderCustomers = 100_000
	orderProducts  = 10_000
)

// orders inserts rows with two references, with and without checks of their targets.
var orders = schema{
	name: "orders",
	tables: []table{
		{"customer", "id", orderCustomers, func(i int64) []any { return []any{i} }},
		{"product", "id", orderProducts, func(i int64) []any { return []any{i} }},
		{"unchecked", "customer product quantity", 1, firstOrder},
		{"checked", "customer product quantity", 1, firstOrder},
	},
	workloads: []workload{insertOrder("unchecked"), insertOrder("checked")},
	measure:   compareChecks,
}

func firstOrder(int64) []any { return []any{ref("customer", 0), ref("product", 0), 1} }

// orderTargets has the entity id of each row in Annals. With a lookup ref, the unchecked insert would read the target too.
var orderTargets = sync.OnceValue(func() map[string][]int64 {
	client := must(annals.Connect(ctx))
	defer client.Close()
	db, ids := client.Database("orders").WithReadLevel(annals.ReadLinearizable), map[string][]int64{}
	for _, table := range []string{"customer", "product"} {
		ids[table] = must(annals.Collect[int64](db.Query(ctx, fmt.Sprintf("[:find ?e :where [?e :%s/id]]", table))))
	}
	return ids
})

func insertOrder(table string) workload {
	sql := "insert into " + table + " (customer, product, quantity) values ($1, $2, 1)"
	run := func(s session, r *rand.Rand) int64 {
		customer, product := r.Int64N(orderCustomers), r.Int64N(orderProducts)
		var forms []any
		if _, isAnnals := s.(annalsSession); isAnnals {
			ids := orderTargets()
			forms = append(forms, annals.Entity{
				table + "/customer": ids["customer"][customer], table + "/product": ids["product"][product], table + "/quantity": 1,
			})
		}
		s.write(forms, sql, customer, product)
		return 1
	}
	return workload{table, run, rowCount(table, "quantity")}
}

// compareChecks alternates both workloads, and prints the rate of the second relative to the first.
func compareChecks(s schema, contenders []system) {
	for _, count := range clientCounts() {
		var entries []entry
		for _, contender := range contenders {
			for _, w := range s.workloads {
				entries = append(entries, entry{s.name + "/" + w.name, w, contender})
			}
		}
		tallies := compare(entries, count)
		for i := 0; len(s.workloads) == 2 && i < len(entries); i += 2 {
			fmt.Printf("| %s/checked, relative to unchecked | %d | %s | %.0f%% |%s\n",
				s.name, count, entries[i].system.name, 100*tallies[i+1].rate()/tallies[i].rate(), strings.Repeat(" |", 7))
		}
	}
}
