package main

import (
	"errors"
	"os"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"annals.example/annals"
)

// A postgresSession has a connection of its own, on which pgx prepares each statement once.
type postgresSession struct{ *pgx.Conn }

// openPostgres loads the schema unless it exists. Tables that allow heap-only updates have a fillfactor, which leaves
// room for them.
func openPostgres(s schema) system {
	connect := func() session {
		return postgresSession{must(pgx.Connect(ctx, os.Getenv("POSTGRES_URL")+"&search_path="+s.name))}
	}
	loader := connect().(postgresSession)
	defer loader.close()
	if loader.query(statement{sql: "select current_schema"})[0][0] == nil {
		must(loader.Exec(ctx, "create schema "+s.name+";"+string(must(definitions.ReadFile("schemas/"+s.name+".sql")))))
		for _, t := range s.tables {
			rows := pgx.CopyFromSlice(int(t.rows), func(i int) ([]any, error) { return foreignKeys(t.row(int64(i))), nil })
			must(loader.CopyFrom(ctx, pgx.Identifier{t.name}, strings.Fields(t.columns), rows))
		}
		must(loader.Exec(ctx, "vacuum analyze"))
		must(loader.Exec(ctx, "checkpoint"))
	}
	return system{"postgres", os.Getenv("POSTGRES_PID"), connect}
}

func foreignKeys(row []any) []any {
	for i, value := range row {
		if reference, ok := value.(annals.Lookup); ok {
			row[i] = reference.Value
		}
	}
	return row
}

func (s postgresSession) query(q statement, args ...any) [][]any {
	rows := must(pgx.CollectRows(must(s.Query(ctx, q.sql, args...)), pgx.CollectableRow.Values))
	if len(rows) == 0 {
		panic("no rows: " + q.sql)
	}
	return rows
}

func (s postgresSession) call(function string, args ...any) {
	s.write(nil, "select "+function+"("+"$1,$2,$3,$4,$5,$6"[:3*len(args)-1]+")", args...)
}

func (s postgresSession) write(_ []any, sql string, args ...any) { must(s.Exec(ctx, sql, args...)) }

func (s postgresSession) transaction(body func(session)) {
	for {
		err := pgx.BeginTxFunc(ctx, s, pgx.TxOptions{IsoLevel: pgx.Serializable}, func(pgx.Tx) error {
			return catch(func() { body(s) })
		})
		// Class 40 has serialization failures and deadlocks.
		if failure, ok := errors.AsType[*pgconn.PgError](err); !ok || !strings.HasPrefix(failure.Code, "40") {
			check(err)
			return
		}
	}
}

func (s postgresSession) close() { check(s.Close(ctx)) }
