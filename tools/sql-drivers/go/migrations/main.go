// Repeats the table `work` through pgx, and prints each failure. See tests/sql/suite/migrations.rs.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

type statement struct{ Name, Text string }

const report = "UPDATE clients SET rounds = rounds + 1 WHERE name = 'pgx' RETURNING rounds, phase"

func run(ctx context.Context, connection *pgx.Conn, next statement, rounds int) error {
	text := strings.ReplaceAll(next.Text, "ROUND", fmt.Sprint(rounds))
	if next.Name != "block" {
		_, err := connection.Exec(ctx, text, rounds%20)
		return err
	}
	return pgx.BeginFunc(ctx, connection, func(block pgx.Tx) error {
		_, err := block.Exec(ctx, text, rounds%20)
		return err
	})
}

func main() {
	ctx := context.Background()
	connection, err := pgx.Connect(ctx, "")
	if err != nil {
		log.Fatal(err)
	}
	rows, _ := connection.Query(ctx, "SELECT name, text FROM work")
	work, err := pgx.CollectRows(rows, pgx.RowToStructByPos[statement])
	if err != nil {
		log.Fatal(err)
	}
	for rounds, phase := 0, "busy"; phase != "last"; {
		if err := connection.QueryRow(ctx, report).Scan(&rounds, &phase); err != nil {
			log.Fatal(err)
		}
		for _, next := range work {
			var refusal *pgconn.PgError
			if err := run(ctx, connection, next, rounds); errors.As(err, &refusal) {
				fmt.Println("pgx", phase, next.Name, refusal.Code)
			} else if err != nil {
				log.Fatal(err)
			}
		}
	}
}
