package main

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

const (
	warehouses  = 4
	districts   = 10 * warehouses
	customers   = 1000 * districts // each starts with one sale of ten lines
	undelivered = 100 * districts
	items       = 50_000
	saleIDs     = 1_000_000_000 // per district
)

// wholesale has the five transactions of TPC-C in their proportions, on narrower tables and without think times.
var wholesale = schema{
	name: "wholesale",
	tables: []table{
		{"warehouse", "id revenue", warehouses, func(i int64) []any { return []any{i, 0} }},
		{"district", "id warehouse revenue next", districts, func(i int64) []any {
			return []any{i, ref("warehouse", i/10), 0, saleID(customers + i)}
		}},
		{"customer", "id name balance payments", customers, func(i int64) []any { return []any{i, fmt.Sprint("Customer ", i), 0, 1} }},
		{"payment", "customer amount", customers, func(i int64) []any { return []any{ref("customer", i), 1000} }},
		{"item", "id name price", items, func(i int64) []any { return []any{i, fmt.Sprint("Item ", i), 100 + i*31%9900} }},
		{"stock", "id item quantity sold orders", warehouses * items, func(i int64) []any {
			return []any{i, ref("item", i%items), i * 37 % 97, 0, 0}
		}},
		{"sale", "id customer pending carrier", customers, func(i int64) []any {
			if i >= customers-undelivered {
				return []any{saleID(i), ref("customer", i), ref("district", i%districts), nil}
			}
			return []any{saleID(i), ref("customer", i), nil, i % 10}
		}},
		{"line", "sale stock quantity amount delivered", 10 * customers, func(i int64) []any {
			sale := i / 10
			row := []any{ref("sale", saleID(sale)), ref("stock", sale%districts/10*items+i*7919%items), 5, 1 + i%9999, nil}
			if sale < customers-undelivered {
				row[4] = time.Unix(1_700_000_000+sale, 0)
			}
			return row
		}},
	},
	workloads: []workload{{"mixed", mixedTransaction, rowCount("sale", "id")}},
	invariants: map[string][]statement{
		"revenue of warehouses minus payments": {total(1, "warehouse", "revenue"), total(-1, "payment", "amount")},
		"revenue of districts minus payments":  {total(1, "district", "revenue"), total(-1, "payment", "amount")},
		"sold minus ordered quantities":        {total(1, "stock", "sold"), total(-1, "line", "quantity")},
		"sales minus their counters":           {rowCount("sale", "id"), total(-1, "district", "next")},
		"deliveries minus payments and balances": {total(-1, "payment", "amount"), total(-1, "customer", "balance"), {
			"[:find (sum ?a) :with ?l :where [?l :line/delivered] [?l :line/amount ?a]]",
			"select sum(amount)::bigint from line where delivered is not null",
		}},
	},
}

// saleID is the id of the ith sale if the districts take turns.
func saleID(i int64) int64 { return i%districts*saleIDs + i/districts }

var latestSale = statement{
	`[:find ?id (pull ?o [:sale/carrier {:line/_sale [:line/stock :line/quantity :line/amount :line/delivered]}])
	  :in $ ?customer :where [?c :customer/id ?customer] [?o :sale/customer ?c] [?o :sale/id ?id]
	  :order-by ?id :desc :limit 1]`,
	`select o.id, o.carrier, l.stock, l.quantity, l.amount, l.delivered
	 from (select * from sale where customer = $1 order by id desc limit 1) o join line l on l.sale = o.id`,
}

var lowStock = statement{
	`[:find (count-distinct ?s) :in $ ?district ?threshold
	  :where [?d :district/id ?district] [?d :district/next ?next] [(- ?next 20) ?first]
	         [?o :sale/id ?id] [(>= ?id ?first)] [(< ?id ?next)]
	         [?l :line/sale ?o] [?l :line/stock ?s] [?s :stock/quantity ?q] [(< ?q ?threshold)]]`,
	// The planner expects a fixed share of all lines instead of 200. With a join, it scans all stock once they have grown.
	`select count(distinct l.stock) from line l
	 where l.sale >= (select next - 20 from district where id = $1) and l.sale < (select next from district where id = $1)
	   and (select quantity from stock where id = l.stock) < $2`,
}

func mixedTransaction(s session, r *rand.Rand) int64 {
	customer := r.Int64N(customers)
	district := customer % districts
	switch percent := r.IntN(100); {
	case percent < 45:
		s.call("place", district, customer, randomLines(r, district/10))
		return 1
	case percent < 88:
		s.call("pay", district, customer, 100+r.Int64N(500_000))
	case percent < 92:
		s.call("deliver", district/10, r.Int64N(10), time.Now())
	case percent < 96:
		s.query(latestSale, customer)
	default:
		s.query(lowStock, district, 20+r.Int64N(10))
	}
	return 0
}

// randomLines returns pairs of a stock and a quantity. Some items are much more popular than others.
func randomLines(r *rand.Rand, warehouse int64) (lines [][]int64) {
	stocks := make([]int64, 5+r.IntN(11))
	for i := range stocks {
		stocks[i] = warehouse*items + (r.Int64N(8192)|r.Int64N(items))%items
	}
	slices.Sort(stocks)
	for _, stock := range slices.Compact(stocks) {
		lines = append(lines, []int64{stock, 1 + r.Int64N(10)})
	}
	return lines
}
