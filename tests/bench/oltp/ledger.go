package main

import (
	"fmt"
	"math/rand/v2"

	"github.com/google/uuid"

	"annals.example/annals"
)

const accounts = 200_000

var transfers = table{"transfer", "id source target amount", 300_000, func(i int64) []any {
	return []any{uuid.New(), ref("account", i*7919%accounts), ref("account", i*104729%accounts), 1 + i%100}
}}

// ledger has uniformly chosen accounts, and transfers whose keys are random UUIDs.
var ledger = schema{
	name: "ledger",
	tables: []table{
		{"account", "id owner balance", accounts, func(i int64) []any { return []any{i, fmt.Sprint("Owner ", i), 1_000_000} }},
		transfers,
	},
	workloads: []workload{
		{name: "point-reads", run: readAccount},
		{"transfers", transferByFunction, rowCount("transfer", "id")},
		{"transfers-in-application", transferInApplication, rowCount("transfer", "id")},
	},
	invariants: map[string][]statement{"the sum of the balances": {total(1, "account", "balance")}},
}

var accountByID = statement{
	"[:find ?balance ?owner :in $ ?id :where [?a :account/id ?id] [?a :account/balance ?balance] [?a :account/owner ?owner]]",
	"select balance, owner from account where id = $1",
}

func readAccount(s session, r *rand.Rand) int64 {
	s.query(accountByID, r.Int64N(accounts))
	return 0
}

func randomTransfer(r *rand.Rand) (id uuid.UUID, from, to, amount int64) {
	from = r.Int64N(accounts)
	return uuid.New(), from, (from + 1 + r.Int64N(accounts-1)) % accounts, 1 + r.Int64N(100)
}

func transferByFunction(s session, r *rand.Rand) int64 {
	id, from, to, amount := randomTransfer(r)
	s.call("transfer", id, from, to, amount)
	return 1
}

func transferInApplication(s session, r *rand.Rand) int64 {
	id, from, to, amount := randomTransfer(r)
	source, target := ref("account", from), ref("account", to)
	s.transaction(func(tx session) {
		a, b := tx.query(accountByID, from)[0][0].(int64)-amount, tx.query(accountByID, to)[0][0].(int64)+amount
		tx.write([]any{
			annals.Add(source, "account/balance", a),
			annals.Add(target, "account/balance", b),
			transfers.entity([]any{id, source, target, amount}),
		}, `with a as (update account set balance = $5 where id = $2), b as (update account set balance = $6 where id = $3)
			insert into transfer values ($1, $2, $3, $4)`, id, from, to, amount, a, b)
	})
	return 1
}
