package flush_test

import (
	"context"
	"database/sql"
	"fmt"
	"log"

	_ "modernc.org/sqlite"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A producer changes a hash, and an engine writes its row. Here both Redis and the database are in memory.
func Example() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, conn := context.Background(), lockkeepertest.NewMemory()
	db, err := sql.Open("sqlite", ":memory:")
	check(err)
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would have its own memory

	mappings := []flush.Mapping{{
		Keys: "player:{id}", Table: "player", Create: true,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "name", Type: flush.Text}},
	}}
	sink, err := flush.NewSQL(db, sqlfence.SQLite, mappings)
	check(err)
	check(sink.Migrate(ctx))

	players, err := flush.NewProducer(conn, "", "players")
	check(err)
	check(players.Set(ctx, "player:7", "name", "Ann"))

	// A service runs its engine until it shuts down. This one stops after its first batch.
	running, stop := context.WithCancel(ctx)
	defer stop()
	engine, err := flush.New(conn, sink, flush.Config{Job: "players", Mappings: mappings, Trace: flush.Trace{Wrote: func(flush.Stats) { stop() }}})
	check(err)
	locks, err := lockkeeper.New(conn, lockkeeper.Config{})
	check(err)
	defer locks.Close(ctx)
	fmt.Println(engine.Run(running, locks))

	var name string
	check(db.QueryRowContext(ctx, "SELECT name FROM player WHERE id = 7").Scan(&name))
	fmt.Println(name)
	// Output:
	// context canceled
	// Ann
}

// A function adds the counters of one hash to the application's table. Each increment is committed exactly once.
func ExampleWriteFunc() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, conn := context.Background(), lockkeepertest.NewMemory()
	db, err := sql.Open("sqlite", ":memory:")
	check(err)
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would have its own memory

	// This is what the application has done.
	_, err = db.ExecContext(ctx, "CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER); INSERT INTO articles VALUES (7, 1000)")
	check(err)
	_, err = conn.Eval(ctx, "return redis.call('HINCRBY', KEYS[1], 7, 3)", []string{"views"}, nil)
	check(err)

	mappings := []flush.Mapping{{
		Name: "views", Keys: "views", Each: &flush.Each{Name: "{id}"}, Take: true,
		Values: []flush.Column{{Name: "id", Type: flush.Int64}, {Name: "n", Field: "value", Type: flush.Int64}},
		Func: func(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
			for _, e := range entries {
				if _, err := tx.ExecContext(ctx, "UPDATE articles SET views = views + ? WHERE id = ?", e.Values["n"], e.Values["id"]); err != nil {
					return err
				}
			}
			return nil
		},
	}}
	sink, err := flush.NewSQL(db, sqlfence.SQLite, mappings)
	check(err)
	check(sink.Migrate(ctx))

	// A service runs its engine until it shuts down. This one stops after its first entry.
	running, stop := context.WithCancel(ctx)
	defer stop()
	engine, err := flush.New(conn, sink, flush.Config{Job: "views", Mappings: mappings, Trace: flush.Trace{Wrote: func(s flush.Stats) {
		if s.Taken > 0 {
			stop()
		}
	}}})
	check(err)
	locks, err := lockkeeper.New(conn, lockkeeper.Config{})
	check(err)
	defer locks.Close(ctx)
	fmt.Println(engine.Run(running, locks))

	var views int
	check(db.QueryRowContext(ctx, "SELECT views FROM articles WHERE id = 7").Scan(&views))
	fmt.Println(views)
	// Output:
	// context canceled
	// 1003
}
