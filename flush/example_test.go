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

// This example adds view counts from Redis to an existing table. All examples use an in-memory Redis and database.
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
	db.SetMaxOpenConns(1) // each connection would get a separate in-memory database

	// Simulate the application's writes.
	_, err = db.ExecContext(ctx, "CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER); INSERT INTO articles VALUES (7, 1000)")
	check(err)
	_, err = conn.Eval(ctx, "return redis.call('INCRBY', KEYS[1], 3)", []string{"views:7"}, nil)
	check(err)

	mappings := []flush.Mapping{{
		Keys: "views:{id}", Source: flush.Strings, Take: true, Follow: true,
		Table: "articles", Write: flush.Update,
		NoRow:   flush.NoRowDrop, // discard views of deleted articles
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
	}}
	locks, err := lockkeeper.New(conn, lockkeeper.Config{})
	check(err)
	defer locks.Close(ctx)

	// A real service runs the engine until shutdown. This example stops once the entries are written.
	running, stop := context.WithCancel(ctx)
	defer stop()
	engine, err := flush.Open(ctx, locks, db, sqlfence.SQLite, flush.Config{Job: "views", Mappings: mappings, Trace: flush.Trace{Wrote: func(s flush.Stats) {
		if s.Taken > 0 {
			stop()
		}
	}}})
	check(err)
	fmt.Println(engine.Run(running, locks))

	var views int
	check(db.QueryRowContext(ctx, "SELECT views FROM articles WHERE id = 7").Scan(&views))
	fmt.Println(views)
	// Output:
	// context canceled
	// 1003
}

// This example consumes a list of JSON events. Each element is removed from Redis and inserted as a row exactly
// once.
func Example_queue() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, conn := context.Background(), lockkeepertest.NewMemory()
	db, err := sql.Open("sqlite", ":memory:")
	check(err)
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would get a separate in-memory database

	// Simulate the application's writes.
	_, err = db.ExecContext(ctx, "CREATE TABLE request_log (id INTEGER PRIMARY KEY, user_id INTEGER, path TEXT)")
	check(err)
	_, err = conn.Eval(ctx, "return redis.call('RPUSH', KEYS[1], unpack(ARGV))", []string{"requests"},
		[]string{`{"user":{"id":42},"path":"/cart"}`, `{"user":{"id":7},"path":"/login"}`})
	check(err)

	mappings := []flush.Mapping{{
		Keys: "requests", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true,
		Table: "request_log", Write: flush.Insert,
		Columns: []flush.Column{{Name: "user_id", Type: flush.Int64, Field: "user.id"}, {Name: "path", Type: flush.Text}},
	}}
	locks, err := lockkeeper.New(conn, lockkeeper.Config{})
	check(err)
	defer locks.Close(ctx)

	// A real service runs the engine until shutdown. This example stops once the entries are written.
	running, stop := context.WithCancel(ctx)
	defer stop()
	engine, err := flush.Open(ctx, locks, db, sqlfence.SQLite, flush.Config{Job: "requests", Mappings: mappings, Trace: flush.Trace{Wrote: func(s flush.Stats) {
		if s.Taken > 0 {
			stop()
		}
	}}})
	check(err)
	fmt.Println(engine.Run(running, locks))

	var rows string
	check(db.QueryRowContext(ctx, "SELECT group_concat(user_id || ' ' || path, ', ' ORDER BY id) FROM request_log").Scan(&rows))
	fmt.Println(rows)
	left, err := conn.Eval(ctx, "return redis.call('LLEN', KEYS[1])", []string{"requests"}, nil)
	check(err)
	fmt.Println(left, "left in Redis")
	// Output:
	// context canceled
	// 42 /cart, 7 /login
	// 0 left in Redis
}

// This example previews a view counter's writes without modifying Redis or the database.
func ExampleEngine_Plan() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, conn := context.Background(), lockkeepertest.NewMemory()
	db, err := sql.Open("sqlite", ":memory:")
	check(err)
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would get a separate in-memory database

	// Simulate the application's writes.
	_, err = db.ExecContext(ctx, "CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER); INSERT INTO articles VALUES (7, 1000)")
	check(err)
	_, err = conn.Eval(ctx, "return redis.call('INCRBY', KEYS[1], 3)", []string{"views:7"}, nil)
	check(err)

	mappings := []flush.Mapping{{
		Keys: "views:{id}", Source: flush.Strings, Take: true, Follow: true,
		Table: "articles", Write: flush.Update,
		NoRow:   flush.NoRowDrop, // discard views of deleted articles
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
	}}
	sink, err := flush.NewSQL(db, sqlfence.SQLite, mappings)
	check(err)
	engine, err := flush.New(conn, sink, flush.Config{Job: "views", Mappings: mappings})
	check(err)

	plan, err := engine.Plan(ctx, sink, flush.PlanOptions{})
	check(err)
	for _, table := range plan.Tables {
		for _, change := range table.Changes {
			for _, c := range change.Columns {
				fmt.Printf("%s would %s %s.%s from %s to %s\n", change.Key, change.Do, table.Table, c.Column, c.Old, c.New)
			}
		}
	}
	var views int
	check(db.QueryRowContext(ctx, "SELECT views FROM articles WHERE id = 7").Scan(&views))
	fmt.Println("the row still has", views)
	// Output:
	// views:7 would update articles.views from 1000 to 1003
	// the row still has 1000
}

// This example repopulates an empty Redis from a mirror's table.
func ExampleEngine_Load() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, conn := context.Background(), lockkeepertest.NewMemory()
	db, err := sql.Open("sqlite", ":memory:")
	check(err)
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would get a separate in-memory database

	mappings := []flush.Mapping{{
		Keys: "player:{id}", Table: "player", Create: true,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "name", Type: flush.Text}},
	}}
	sink, err := flush.NewSQL(db, sqlfence.SQLite, mappings)
	check(err)
	check(sink.Migrate(ctx))
	// Simulate the rows written by an earlier flush.
	_, err = db.ExecContext(ctx, "INSERT INTO player (id, name, lockkeeper_version) VALUES (7, 'Ann', 1), (8, 'Bob', 2)")
	check(err)

	engine, err := flush.New(conn, sink, flush.Config{Job: "players", Mappings: mappings})
	check(err)
	result, err := engine.Load(ctx, sink, flush.LoadOptions{})
	check(err)
	for _, table := range result.Tables {
		fmt.Printf("%s: %d rows read, %d keys created\n", table.Table, table.Rows, table.Created)
	}

	name, err := conn.Eval(ctx, "return redis.call('HGET', KEYS[1], 'name')", []string{"player:7"}, nil)
	check(err)
	fmt.Println(name)
	// Output:
	// player: 2 rows read, 2 keys created
	// Ann
}

// This example mirrors a hash. A producer updates it and marks it as dirty, and the engine writes its row.
func ExampleProducer() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, conn := context.Background(), lockkeepertest.NewMemory()
	db, err := sql.Open("sqlite", ":memory:")
	check(err)
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would get a separate in-memory database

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

	// A real service runs the engine until shutdown. This example stops after its first batch.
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

// This example uses custom Go code to add a hash's counters to an existing table. Each increment is committed
// exactly once.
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
	db.SetMaxOpenConns(1) // each connection would get a separate in-memory database

	// Simulate the application's writes.
	_, err = db.ExecContext(ctx, "CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER); INSERT INTO articles VALUES (7, 1000)")
	check(err)
	_, err = conn.Eval(ctx, "return redis.call('HINCRBY', KEYS[1], 7, 3)", []string{"views"}, nil)
	check(err)

	mappings := []flush.Mapping{{
		Name: "views", Keys: "views", Each: &flush.Each{Name: "{id}"}, Take: true,
		Values: []flush.Column{{Name: "id", Type: flush.Int64}, {Name: "n", Field: "value", Type: flush.Int64}},
		Func: func(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
			for _, e := range entries {
				if _, err := tx.ExecContext(ctx, "UPDATE articles SET views = COALESCE(views, 0) + ? WHERE id = ?", e.Values["n"], e.Values["id"]); err != nil {
					return err
				}
			}
			return nil
		},
	}}
	sink, err := flush.NewSQL(db, sqlfence.SQLite, mappings)
	check(err)
	check(sink.Migrate(ctx))

	// A real service runs the engine until shutdown. This example stops after its first entry.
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
