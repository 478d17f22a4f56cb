// database/sql with lib/pq, with their defaults. See programs.mjs.
package main

import (
	"database/sql"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"

	_ "github.com/lib/pq"
)

const read, write = "SELECT count(*) FROM notes WHERE id = $1", "INSERT INTO notes VALUES ($1)"

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func open(variable string) *sql.DB {
	if os.Getenv(variable) == "" {
		return nil
	}
	db, err := sql.Open("postgres", os.Getenv(variable))
	check(err)
	return db
}

func main() {
	// The test cluster has no TLS, and lib/pq requires it by default.
	check(os.Setenv("PGSSLMODE", "disable"))
	writer, reader := open("WRITE_URL"), open("READ_URL")
	found, count := 0, 0
	for _, text := range strings.Fields(os.Getenv("IDS")) {
		id, err := strconv.Atoi(text)
		check(err)
		if writer != nil && id%2 == 1 {
			tx, err := writer.Begin()
			check(err)
			check(tx.QueryRow(read, id).Scan(&count))
			_, err = tx.Exec(write, id)
			check(err)
			check(tx.Commit())
		} else if writer != nil {
			_, err = writer.Exec(write, id)
			check(err)
		}
		check(reader.QueryRow(read, id).Scan(&count))
		found += count
	}
	fmt.Println(found)
}
