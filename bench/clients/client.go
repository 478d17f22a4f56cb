// pgx, with its defaults. See programs.mjs.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v4"
)

const read, write = "SELECT count(*) FROM notes WHERE id = $1", "INSERT INTO notes VALUES ($1)"

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func open(variable string) *pgx.Conn {
	if os.Getenv(variable) == "" {
		return nil
	}
	connection, err := pgx.Connect(ctx, os.Getenv(variable))
	check(err)
	return connection
}

func main() {
	writer, reader := open("WRITE_URL"), open("READ_URL")
	found, count := 0, 0
	for _, text := range strings.Fields(os.Getenv("IDS")) {
		id, err := strconv.Atoi(text)
		check(err)
		if writer != nil && id%2 == 1 {
			err = writer.BeginFunc(ctx, func(tx pgx.Tx) error {
				check(tx.QueryRow(ctx, read, id).Scan(&count))
				_, err := tx.Exec(ctx, write, id)
				return err
			})
		} else if writer != nil {
			_, err = writer.Exec(ctx, write, id)
		}
		check(err)
		check(reader.QueryRow(ctx, read, id).Scan(&count))
		found += count
	}
	fmt.Println(found)
}
