package main

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/google/uuid"

	"annals.example/annals"
)

const (
	shoppers = 50_000
	articles = 20_000
)

// market has entities of 15 to 18 attributes, with several indexes on each.
var market = schema{
	name: "market",
	tables: []table{
		{"member", "id email first last phone street city zip country language tier newsletter joined orders spent seen", shoppers, member},
		{"article", "id sku title summary brand category color size grams price tax active added stock sold", articles, article},
		{"purchase", "id member article quantity price total currency status placed channel recipient street city zip country note tracking shipped", 2 * shoppers, purchase},
	},
	workloads: []workload{{name: "point-reads", run: readMember}, {"mixed", visitMarket, rowCount("purchase", "id")}},
	invariants: map[string][]statement{
		"totals minus spending":         {total(1, "purchase", "total"), total(-1, "member", "spent")},
		"sold minus ordered quantities": {total(1, "article", "sold"), total(-1, "purchase", "quantity")},
	},
}

func moment(i int64) time.Time { return time.Unix(1_700_000_000+i, 0) }
func street(i int64) string    { return fmt.Sprint(i%200, " Market Street") }
func city(i int64) string      { return fmt.Sprint("City ", i%500) }
func zip(i int64) string       { return fmt.Sprintf("%05d", i*7919%100_000) }

func member(i int64) []any {
	return []any{
		i, email(i), fmt.Sprint("First ", i%900), fmt.Sprint("Last ", i), fmt.Sprintf("+49 30 %07d", i), street(i), city(i), zip(i),
		"DE", "de", i % 4, i%3 == 0, moment(i), 2, 0, moment(i),
	}
}

func article(i int64) []any {
	return []any{
		i, fmt.Sprintf("SKU-%08d", i*104729%100_000_000), fmt.Sprint("Article ", i), randomField(), fmt.Sprint("Brand ", i%300), i % 80,
		"blue", "M", 100 + i%900, 100 + i*31%9900, 19, true, moment(i), 1_000_000, 0,
	}
}

func purchase(i int64) []any {
	return []any{
		uuid.New(), ref("member", i%shoppers), ref("article", i*7919%articles), 1, 500, 500, "EUR", "shipped", moment(i), "web",
		fmt.Sprint("Last ", i%shoppers), street(i), city(i), zip(i), "DE", "Leave it at the door", uuid.NewString(), moment(i + 9000),
	}
}

var memberByID = statement{"[:find (pull ?m [*]) :in $ ?id :where [?m :member/id ?id]]", "select * from member where id = $1"}

var latestPurchases = statement{
	`[:find ?placed ?status ?total ?title :in $ ?id
	  :where [?m :member/id ?id] [?p :purchase/member ?m] [?p :purchase/placed ?placed] [?p :purchase/status ?status]
	         [?p :purchase/total ?total] [?p :purchase/article ?a] [?a :article/title ?title]
	  :order-by ?placed :desc :limit 5]`,
	`select placed, status, total, title from purchase p join article a on a.id = p.article
	 where member = $1 order by placed desc limit 5`,
}

func readMember(s session, r *rand.Rand) int64 {
	s.query(memberByID, r.Int64N(shoppers))
	return 0
}

func visitMarket(s session, r *rand.Rand) int64 {
	who := r.Int64N(shoppers)
	switch percent := r.IntN(100); {
	case percent < 45:
		s.call("buy", uuid.New(), who, r.Int64N(1+r.Int64N(articles)), 1+r.Int64N(3), fmt.Sprint("Gift ", r.Int64()), time.Now())
		return 1
	case percent < 70:
		s.call("ship", who, uuid.NewString(), time.Now())
	case percent < 80:
		to := r.Int64N(shoppers)
		moved := annals.Entity{"member/id": who, "member/street": street(to), "member/city": city(to), "member/zip": zip(to)}
		s.write([]any{moved}, "update member set street = $2, city = $3, zip = $4 where id = $1", who, street(to), city(to), zip(to))
	case percent < 90:
		s.query(memberByID, who)
	default:
		s.query(latestPurchases, who)
	}
	return 0
}
