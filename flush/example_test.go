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
