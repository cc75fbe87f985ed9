package main

import (
	"fmt"
	"math/rand/v2"
	"time"
)

const (
	events      = 1000
	buyers      = 50_000
	seats       = 1000            // per event
	soldSeats   = 200             // at the start
	seasonSeats = buyers / events // the first seats are never refunded, so every buyer and event has a ticket
)

func email(buyer int64) string { return fmt.Sprintf("buyer%d@example.org", buyer) }

// tickets has string keys, a composite key, deletions and pages.
var tickets = schema{
	name: "tickets",
	tables: []table{
		{"event", "id title price sold", events, func(i int64) []any { return []any{i, fmt.Sprint("Event ", i), 2000 + i, soldSeats} }},
		{"buyer", "id email spent", buyers, func(i int64) []any { return []any{i, email(i), 0} }},
		{"ticket", "event seat buyer price bought", events * soldSeats, func(i int64) []any {
			return []any{ref("event", i%events), i / events, ref("buyer", i*7919%buyers), 2000, time.Unix(1_700_000_000+i, 0)}
		}},
	},
	workloads: []workload{{name: "mixed", run: visitShop}},
	invariants: map[string][]statement{
		"tickets minus their counters": {rowCount("ticket", "seat"), total(-1, "event", "sold")},
		"prices minus spending":        {total(1, "ticket", "price"), total(-1, "buyer", "spent")},
	},
}

var ticketsOfBuyer = statement{
	`[:find ?bought ?title ?seat :in $ ?email
	  :where [?b :buyer/email ?email] [?t :ticket/buyer ?b] [?t :ticket/bought ?bought] [?t :ticket/seat ?seat]
	         [?t :ticket/event ?e] [?e :event/title ?title]
	  :order-by ?bought :desc :limit 10]`,
	`select bought, title, seat from buyer b join ticket t on t.buyer = b.id join event e on e.id = t.event
	 where email = $1 order by bought desc limit 10`,
}

var lastSeats = statement{
	`[:find ?seat :in $ ?event :where [?e :event/id ?event] [?t :ticket/event ?e] [?t :ticket/seat ?seat]
	  :order-by ?seat :desc :limit 20]`,
	"select seat from ticket where event = $1 order by seat desc limit 20",
}

func visitShop(s session, r *rand.Rand) int64 {
	buyer, event := email(r.Int64N(buyers)), r.Int64N(1+r.Int64N(events))
	seat := seasonSeats + r.Int64N(seats-seasonSeats)
	switch percent := r.IntN(100); {
	case percent < 40:
		s.call("buy", buyer, event, seat, time.Now())
	case percent < 60:
		s.call("refund", event, seat)
	case percent < 80:
		s.query(ticketsOfBuyer, buyer)
	default:
		s.query(lastSeats, event)
	}
	return 0
}
