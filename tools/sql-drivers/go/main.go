// Uses the server in the PG… variables as an application with pgx would.
package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

type item struct {
	ID    int64
	Price float64
	At    time.Time
	Tags  []string
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func check(holds bool, found any) {
	if !holds {
		panic(fmt.Sprint("unexpected: ", found))
	}
}

func main() {
	ctx := context.Background()
	db := must(pgx.Connect(ctx, ""))
	must(0, db.Ping(ctx))
	must(db.Exec(ctx, "CREATE TABLE items (id bigint PRIMARY KEY, price numeric, at timestamptz, tags text[])"))
	at, tags := time.UnixMicro(1709208000000001), []string{"it's", "grün"}
	rows := pgx.CopyFromSlice(3000, func(n int) ([]any, error) { return []any{n, 12.5, at, tags}, nil })
	must(db.CopyFrom(ctx, pgx.Identifier{"items"}, []string{"id", "price", "at", "tags"}, rows))

	// A batch is one transaction, so its error undoes the deletion.
	batch := &pgx.Batch{}
	batch.Queue("DELETE FROM items WHERE id = $1", 7)
	batch.Queue("INSERT INTO items VALUES ($1)", 8)
	var refusal *pgconn.PgError
	err := db.SendBatch(ctx, batch).Close()
	check(errors.As(err, &refusal) && refusal.ConstraintName == "items_pkey", err)

	tx := must(db.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.Serializable}))
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeSimpleProtocol} {
		result := must(tx.Query(ctx, "SELECT * FROM items WHERE id = $1 FOR UPDATE", mode, 7))
		found := must(pgx.CollectExactlyOneRow(result, pgx.RowToStructByName[item]))
		check(found.Price == 12.5 && found.At.Equal(at) && slices.Equal(found.Tags, tags), found)
	}
	must(0, tx.Commit(ctx))
	fmt.Println("passed")
}
