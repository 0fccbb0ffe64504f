package lockkeepertest_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// This example checks that a job is skipped while its lock is held, and that it detects a lost lease.
func Example() {
	ctx, memory := context.Background(), lockkeepertest.NewMemory()
	locks, err := lockkeeper.New(memory, lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	// This is the code under test.
	runReport := func(work func(context.Context)) string {
		lease, err := locks.Mutex("report").Try(ctx)
		if errors.Is(err, lockkeeper.ErrHeld) {
			return "skipped"
		} else if err != nil {
			return "failed"
		}
		defer lease.Release(ctx)       // also runs if the work panics
		ctx, cancel := lease.Bind(ctx) // canceled if the lease is lost
		defer cancel()
		work(ctx)
		if err := lease.Release(ctx); err != nil {
			return "may have run twice"
		}
		return "done"
	}

	memory.Set("lockkeeper:report", "another process", time.Hour)
	fmt.Println("the lock is held:", runReport(func(context.Context) {}))
	memory.Del("lockkeeper:report")
	fmt.Println("the lock is free:", runReport(func(context.Context) {}))
	fmt.Println("Redis loses its data:", runReport(func(context.Context) { memory.Flush() }))
	// Output:
	// the lock is held: skipped
	// the lock is free: done
	// Redis loses its data: may have run twice
}

// This example tests a producer without Redis, using a Lua script to read back what it wrote.
func ExampleMemory_producer() {
	ctx, memory := context.Background(), lockkeepertest.NewMemory()
	players, err := flush.NewProducer(memory, "", "players")
	if err != nil {
		log.Fatal(err)
	}
	if _, err := players.Do(ctx, "player:7", "HINCRBY", "points", "10"); err != nil {
		log.Fatal(err)
	}
	fmt.Println(memory.Eval(ctx, "return redis.call('HGETALL', KEYS[1])", []string{"player:7"}, nil))
	// Output: [points 10] <nil>
}
