package schedule_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/schedule"
)

func report(context.Context, schedule.Tick) error { return nil }
func sync(context.Context, schedule.Tick) error   { return nil }

// start is the example in the package documentation.
func start(ctx context.Context, locks *lockkeeper.Client, berlin *time.Location) error {
	nightly, err := schedule.New(locks, schedule.Config{Name: "nightly"},
		schedule.Job{Name: "report", When: schedule.Cron("30 2 * * MON-FRI", berlin), Run: report},
		schedule.Job{Name: "sync", When: schedule.Every(time.Minute), Leader: true, Run: sync},
	)
	if err != nil {
		return err
	}
	return nightly.Run(ctx) // run on every host; blocks until ctx is canceled
}

func TestPackageExampleRunsUntilCanceled(t *testing.T) {
	t.Parallel()
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close(context.Background())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	if err := start(ctx, locks, time.UTC); !errors.Is(err, context.Canceled) {
		t.Errorf("got error %v, want context.Canceled", err)
	}
}

// This example sends one email from an outbox on each tick. Any number of hosts can run the same code, and
// each tick runs on one of them.
func Example() {
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{}) // in production, use goredisconn.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(context.Background())

	// A real service would run until shutdown. This example stops when the outbox is empty.
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	outbox := []string{"ann", "bob"}
	scheduler, err := schedule.New(locks, schedule.Config{Name: "shop"}, schedule.Job{
		Name:    "send-mail",
		When:    schedule.Every(100 * time.Millisecond), // or schedule.Cron("*/5 * * * *", time.UTC)
		Timeout: time.Minute,
		Run: func(context.Context, schedule.Tick) error {
			fmt.Println("sending a mail to", outbox[0])
			if outbox = outbox[1:]; len(outbox) == 0 {
				stop()
			}
			return nil
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	if err := scheduler.Run(ctx); !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
	// Output:
	// sending a mail to ann
	// sending a mail to bob
}

// This example schedules a daily report for 02:30. When the switch to daylight saving time skips that time,
// the tick moves to the first instant after the gap.
func ExampleCron() {
	newYork, err := time.LoadLocation("America/New_York")
	if err != nil {
		fmt.Println(err)
		return
	}
	daily := schedule.Cron("30 2 * * *", newYork)
	at := time.Date(2025, time.March, 8, 0, 0, 0, 0, newYork)
	for range 3 {
		at = daily.Next(at)
		fmt.Println(at.Format("2 Jan 15:04 MST"))
	}
	// Output:
	// 8 Mar 02:30 EST
	// 9 Mar 03:00 EDT
	// 10 Mar 02:30 EDT
}
