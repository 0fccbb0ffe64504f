package lockkeeper_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// Three buyers compete for the last two tickets. Each checks and updates the stock under a lock, so no ticket is sold
// twice. The examples use an in-memory server. In production, pass goredisconn.New(rdb) or another adapter to New.
func Example() {
	ctx := context.Background()
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	stock := 2
	var buyers sync.WaitGroup
	for range 3 {
		buyers.Go(func() {
			err := locks.Mutex("concert:7").Do(ctx, func(context.Context, *lockkeeper.Lease) error {
				if stock == 0 {
					return errors.New("sold out")
				}
				stock--
				fmt.Println("sold a ticket")
				return nil
			})
			if err != nil {
				fmt.Println(err)
			}
		})
	}
	buyers.Wait()
	// Output:
	// sold a ticket
	// sold a ticket
	// sold out
}

// Do waits for the lock, renews it while the function runs, and releases it.
func ExampleLock_Do() {
	ctx := context.Background()
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	err = locks.Mutex("nightly-report").Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		fmt.Println("reporting under", lease.Name())
		return ctx.Err() // ctx is canceled if the lease is lost
	})
	fmt.Println("error:", err)
	// Output:
	// reporting under nightly-report
	// error: <nil>
}

// TryDo runs the function only if the lock is free.
func ExampleLock_TryDo() {
	ctx := context.Background()
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	err = locks.Mutex("clean-up").TryDo(ctx, func(ctx context.Context, _ *lockkeeper.Lease) error {
		fmt.Println("cleaning up")
		return ctx.Err() // ctx is canceled if the lease is lost
	})
	if errors.Is(err, lockkeeper.ErrSkipped) {
		fmt.Println("another process is cleaning up")
	} else if err != nil {
		log.Fatal(err)
	}
	// Output: cleaning up
}

// Try does not wait. If the lock is held, the error names the holder.
func ExampleLock_Try() {
	ctx := context.Background()
	server := lockkeepertest.NewMemory()
	here, err := lockkeeper.New(server, lockkeeper.Config{Label: "worker-1"})
	if err != nil {
		log.Fatal(err)
	}
	defer here.Close(ctx)
	there, err := lockkeeper.New(server, lockkeeper.Config{Label: "worker-2"})
	if err != nil {
		log.Fatal(err)
	}
	defer there.Close(ctx)

	lease, err := here.Mutex("orders").Try(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer lease.Release(ctx)        // also runs if the work panics
	work, cancel := lease.Bind(ctx) // canceled if the lease is lost
	defer cancel()
	process(work, "worker-1: processing orders")

	other, err := there.Mutex("orders").Try(ctx)
	if held, ok := errors.AsType[*lockkeeper.HeldError](err); ok {
		fmt.Println("worker-2: held by", held.Holder.Label)
		return
	}
	if err != nil {
		log.Fatal(err)
	}
	defer other.Release(ctx)
	// Output:
	// worker-1: processing orders
	// worker-2: held by worker-1
}

// process stands for work that stops when its context is canceled.
func process(ctx context.Context, what string) {
	if ctx.Err() == nil {
		fmt.Println(what)
	}
}

// Acquire waits until the lock is free. If the context is done first, the error identifies the holder.
func ExampleLock_Acquire() {
	server := lockkeepertest.NewMemory()
	locks, err := lockkeeper.New(server, lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(context.Background())
	server.Set("lockkeeper:orders", "a plain client", 50*time.Millisecond)

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	lease, err := locks.Mutex("orders").Acquire(ctx)
	if err != nil { // matches ctx.Err(), and ErrHeld or ErrUnavailable
		log.Fatal(err)
	}
	defer lease.Release(ctx)
	work, stop := lease.Bind(context.Background()) // canceled if the lease is lost
	defer stop()
	process(work, "holding "+lease.Name())
	// Output:
	// holding orders
}

// One process is active at a time, and the others stand by.
func ExampleElection_Run() {
	server := lockkeepertest.NewMemory()
	results := make(chan error)
	for range 3 { // simulate three processes, each with its own client
		locks, err := lockkeeper.New(server, lockkeeper.Config{})
		if err != nil {
			log.Fatal(err)
		}
		defer locks.Close(context.Background())
		go func() {
			results <- locks.Election("scheduler").Run(context.Background(), func(ctx context.Context, _ *lockkeeper.Lease) error {
				fmt.Println("active")
				return ctx.Err()
			})
		}()
	}
	// Each becomes the leader when the previous one returns.
	for range 3 {
		fmt.Println("done:", <-results)
	}
	// Unordered output:
	// active
	// active
	// active
	// done: <nil>
	// done: <nil>
	// done: <nil>
}

// Three users share two licenses. The lease's slot determines which license its holder uses.
func ExampleClient_Semaphore() {
	ctx := context.Background()
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	licences := []string{"licence A", "licence B"}
	for _, user := range []string{"ann", "bob", "cyd"} {
		lease, err := locks.Semaphore("licences", len(licences)).Try(ctx) // Acquire and Do wait for a slot
		if errors.Is(err, lockkeeper.ErrHeld) {
			fmt.Println(user, "has to come back later")
			continue
		} else if err != nil {
			log.Fatal(err)
		}
		defer lease.Release(ctx)
		work, cancel := lease.Bind(ctx)
		defer cancel()
		process(work, user+" uses "+licences[lease.Slot()])
	}
	// Output:
	// ann uses licence A
	// bob uses licence B
	// cyd has to come back later
}

// Exports read a catalog concurrently. An import acquires the mutex with the same name, so it waits for them to
// finish.
func ExampleClient_Shared() {
	ctx := context.Background()
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	var exports []*lockkeeper.Lease
	for _, format := range []string{"CSV", "PDF"} {
		lease, err := locks.Shared("catalog").Acquire(ctx)
		if err != nil {
			log.Fatal(err)
		}
		defer lease.Release(ctx) // a second Release does nothing
		work, cancel := lease.Bind(ctx)
		defer cancel()
		process(work, "exporting as "+format)
		exports = append(exports, lease)
	}
	state, err := locks.Inspect(ctx, "catalog")
	if err != nil {
		log.Fatal(err)
	}
	if state.Held {
		fmt.Println("the import has to wait")
	}
	for _, lease := range exports {
		if err := lease.Release(ctx); err != nil {
			log.Fatal(err)
		}
	}
	err = locks.Mutex("catalog").Do(ctx, func(context.Context, *lockkeeper.Lease) error {
		fmt.Println("importing")
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// exporting as CSV
	// exporting as PDF
	// the import has to wait
	// importing
}

// Two transfers need the same accounts in opposite order. With All, they can't deadlock.
func ExampleClient_All() {
	ctx := context.Background()
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	balance := map[string]int{"ann": 100, "bob": 100}
	transfer := func(from, to string, amount int) {
		both := locks.All(locks.Mutex("account:"+from), locks.Mutex("account:"+to))
		err := both.Do(ctx, func(context.Context, *lockkeeper.Lease) error {
			balance[from] -= amount
			balance[to] += amount
			return nil
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	var transfers sync.WaitGroup
	transfers.Go(func() { transfer("ann", "bob", 30) })
	transfers.Go(func() { transfer("bob", "ann", 5) })
	transfers.Wait()
	fmt.Println(balance)
	// Output: map[ann:75 bob:125]
}

// A refund locks its order. It can run alone or within a cancellation that already holds the lock.
func ExampleReentrant() {
	ctx := context.Background()
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	order := locks.Mutex("order:17", lockkeeper.Reentrant())
	refund := func(ctx context.Context) error {
		return order.Do(ctx, func(context.Context, *lockkeeper.Lease) error {
			fmt.Println("refunded")
			return nil
		})
	}
	err = order.Do(ctx, func(ctx context.Context, _ *lockkeeper.Lease) error {
		fmt.Println("cancelled")
		return refund(ctx) // this ctx holds the lock
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// cancelled
	// refunded
}

// An export has no known duration, but a page that takes more than a minute means that it hangs.
func ExampleWithExpiry() {
	ctx := context.Background()
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	export := locks.Mutex("export", lockkeeper.WithExpiry(time.Minute))
	err = export.Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		for page := range 3 {
			fmt.Println("exported page", page)

			// After ErrUnavailable, the expiry has still moved. If the outage lasts too long, ctx is canceled.
			err := lease.Extend(ctx, time.Minute)
			if err != nil && !errors.Is(err, lockkeeper.ErrUnavailable) {
				return err
			}
		}
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// exported page 0
	// exported page 1
	// exported page 2
}

// A web server locks a video and queues a job. The video stays locked until a worker has finished the job.
func ExampleLease_Pass() {
	ctx, server := context.Background(), lockkeepertest.NewMemory()
	web, err := lockkeeper.New(server, lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer web.Close(ctx)
	worker, err := lockkeeper.New(server, lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer worker.Close(ctx)

	lease, err := web.Mutex("video:7").Try(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer lease.Release(ctx)                  // does nothing after Pass
	ticket, err := lease.Pass(ctx, time.Hour) // the job may wait in the queue for an hour
	if err != nil {
		log.Fatal(err)
	}

	for range 2 { // the queue delivers the job twice, but the ticket is single-use
		lease, err := worker.Adopt(ctx, ticket)
		if errors.Is(err, lockkeeper.ErrLost) {
			fmt.Println("skipping the job")
			continue
		} else if err != nil {
			log.Fatal(err)
		}
		defer lease.Release(ctx)
		work, cancel := lease.Bind(ctx)
		defer cancel()
		process(work, "encoding "+lease.Name())
	}
	// Output:
	// encoding video:7
	// skipping the job
}

// Three concurrent requests miss the cache, and only one computes the value. Exec rejects the write if the holder has
// lost the lock in the meantime.
func ExampleLease_Exec() {
	ctx, server := context.Background(), lockkeepertest.NewMemory()
	locks, err := lockkeeper.New(server, lockkeeper.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)

	const key = "{prices}:cached" // the hash tag puts it in the lock's hash slot
	prices := func() (string, error) {
		value, found := server.Get(key) // in production, read with your Redis client
		if found {
			return value, nil
		}
		err := locks.Mutex("{prices}").Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
			if value, found = server.Get(key); found { // an earlier holder has computed it
				return nil
			}
			fmt.Println("computing")
			value = "tea 3, coffee 4"
			_, err := lease.Exec(ctx, "SET", key, value, "EX", "600")
			return err
		})
		return value, err
	}
	var requests sync.WaitGroup
	for range 3 {
		requests.Go(func() { fmt.Println(prices()) })
	}
	requests.Wait()
	// Output:
	// computing
	// tea 3, coffee 4 <nil>
	// tea 3, coffee 4 <nil>
	// tea 3, coffee 4 <nil>
}
