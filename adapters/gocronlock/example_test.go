package gocronlock_test

import (
	"context"
	"fmt"
	"log"
	"testing"

	"github.com/go-co-op/gocron/v2"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/gocronlock"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// Every host runs this code, and one of them generates the nightly report.
func Example() {
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{}) // goredisconn.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(context.Background())
	scheduler, err := gocron.NewScheduler()
	if err != nil {
		log.Fatal(err)
	}
	done := make(chan struct{})
	report := func(ctx context.Context, fence lockkeeper.Fence) error {
		defer close(done)
		fmt.Println("reporting with a fence:", fence.Valid())
		return ctx.Err() // ctx is canceled before another host can run the job
	}
	task, options := gocronlock.NewLocker(locks).Task("report", func(ctx context.Context, lease *lockkeeper.Lease) error {
		return report(ctx, lease.Fence())
	})
	job, err := scheduler.NewJob(gocron.CronJob("30 2 * * *", false), task, options...)
	if err != nil {
		log.Fatal(err)
	}
	scheduler.Start()
	defer scheduler.Shutdown()

	if err := job.RunNow(); err != nil { // don't wait for the scheduled time
		log.Fatal(err)
	}
	<-done
	// Output: reporting with a fence: true
}

// The leader runs every job while the other processes stand by. Its lease provides the fencing token.
func ExampleElector() {
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{}) // goredisconn.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(context.Background())
	elector := gocronlock.NewElector(locks, "jobs")
	defer elector.Close() // after Shutdown
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedElector(elector))
	if err != nil {
		log.Fatal(err)
	}
	done := make(chan struct{})
	_, err = scheduler.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()),
		elector.Task(func(ctx context.Context, lease *lockkeeper.Lease) error { // ctx is canceled before another process is elected
			defer close(done)
			fmt.Println("runs with a fence:", lease.Fence().Valid())
			return ctx.Err()
		}))
	if err != nil {
		log.Fatal(err)
	}
	scheduler.Start()
	<-done
	fmt.Println(scheduler.Shutdown())
	// Output:
	// runs with a fence: true
	// <nil>
}

// start is the example in docs/guides/library.md and in the package's documentation.
func start(locks *lockkeeper.Client, report func()) (gocron.Scheduler, error) {
	locker := gocronlock.NewLocker(locks)
	scheduler, err := gocron.NewScheduler(gocron.WithDistributedLocker(locker))
	if err != nil {
		return nil, err
	}
	_, err = scheduler.NewJob(gocron.CronJob("30 2 * * *", false), gocron.NewTask(report), gocron.WithName("report"))
	return scheduler, err
}

// The example in the documentation works.
func TestDocumentation(t *testing.T) {
	t.Parallel()
	conn := redistest.NewConn(redistest.Start(t).Addr())
	defer conn.Close()
	locks, err := lockkeeper.New(conn, lockkeeper.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close(context.Background())
	ran := make(chan struct{})
	scheduler, err := start(locks, func() { close(ran) })
	if err != nil {
		t.Fatal(err)
	}
	scheduler.Start()
	if err := scheduler.Jobs()[0].RunNow(); err != nil {
		t.Error(err)
	}
	<-ran
	if err := scheduler.Shutdown(); err != nil {
		t.Error(err)
	}
}
