package main

import (
	"embed"
	"os"
	"slices"
	"strings"

	"annals.example/annals"
)

//go:embed schemas
var definitions embed.FS

const loadBatchRows = 1000

// All sessions share one client, as the goroutines of an application would.
type annalsSession struct {
	db *annals.Database
	tx *annals.Tx
	id *byte // makes sessions distinct as keys of a map
}

func openAnnals(s schema) system {
	client := must(annals.Connect(ctx))
	db := client.Database(s.name)
	if *relaxed {
		db = db.WithReadLevel(annals.ReadSession)
	}
	if *noDatoms {
		db = db.WithoutDatoms()
	}
	if !slices.Contains(must(client.ListDatabases(ctx)), s.name) {
		must(client.CreateDatabase(ctx, s.name))
		definition := string(must(definitions.ReadFile("schemas/" + s.name + ".edn")))
		if *history {
			definition = strings.ReplaceAll(definition, ":db/noHistory true", "")
		}
		must(db.Transact(ctx, annals.EDN(definition)))
		for _, t := range s.tables {
			for start := int64(0); start < t.rows; start += loadBatchRows {
				var forms []any
				for i := start; i < min(start+loadBatchRows, t.rows); i++ {
					forms = append(forms, t.entity(t.row(i)))
				}
				must(db.Transact(ctx, forms...))
			}
		}
	}
	return system{"annals", os.Getenv("ANNALS_PID"), func() session { return annalsSession{db: db, id: new(byte)} }}
}

func (t table) entity(row []any) annals.Entity {
	entity := annals.Entity{}
	for i, column := range strings.Fields(t.columns) {
		if row[i] != nil {
			entity[t.name+"/"+column] = row[i]
		}
	}
	return entity
}

// ref refers to a row by its id.
func ref(table string, id int64) annals.Lookup {
	return annals.Lookup{Attribute: table + "/id", Value: id}
}

func (s annalsSession) query(q statement, args ...any) [][]any {
	rows := must(annals.Collect[[]any](s.db.Query(ctx, q.datalog, args...)))
	if len(rows) == 0 {
		panic("no rows: " + q.datalog)
	}
	return rows
}

func (s annalsSession) call(function string, args ...any) {
	s.write([]any{append([]any{annals.Keyword(s.db.Name() + "/" + function)}, args...)}, "")
}

func (s annalsSession) write(forms []any, _ string, _ ...any) {
	if s.tx != nil {
		check(s.tx.Transact(forms...))
	} else {
		must(s.db.Transact(ctx, forms...))
	}
}

func (s annalsSession) transaction(body func(session)) {
	must(s.db.RunTransaction(ctx, func(tx *annals.Tx) error {
		return catch(func() { body(annalsSession{tx.Database(), tx, s.id}) })
	}))
}

func (annalsSession) close() {}
