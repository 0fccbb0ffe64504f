package browsertest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
	_ "modernc.org/sqlite"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/binarytest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// TestScreenshots captures the dashboard of an example shop for the README and the manual:
//
//	make screenshots
func TestScreenshots(t *testing.T) {
	dir := os.Getenv("SCREENSHOTS")
	if dir == "" {
		t.Skip("run make screenshots")
	}
	tab := openBrowser(t)
	redis := redistest.Start(t)
	users := binarytest.WriteFile(t, "users.txt", binarytest.UsersText)
	dashboard := binarytest.Serve(t, redis.URL(), "--users", users, "--host", ownSite)
	perform(t, tab, emulateDesktop(), chromedp.Navigate(operatorURL(dashboard, ownSite, "/")))

	shop := exampleShop{t: t, conn: goredisconn.New(binarytest.Redis(t, redis)), exports: new(atomic.Int32)}
	shop.holdLock("search:reindex", "indexer-1/1873")
	carts := shop.newFlushJob("carts", "cart", "total_cents")
	stopFirstWorker := carts.startWorker("worker-1/2417")
	inventory := shop.newFlushJob("inventory", "stock", "quantity")
	inventory.startWorker("worker-3/2164")
	waitForText(t, tab, "worker-1/2417")
	waitForText(t, tab, "worker-3/2164")

	carts.startWorker("worker-2/3052")
	carts.startWorker("worker-3/2164")
	inventory.startWorker("worker-2/3052")
	carts.writeEvery(time.Millisecond)
	inventory.writeEvery(8 * time.Millisecond)
	shop.startScheduler("cron-1/1408")
	shop.startScheduler("cron-2/1395")
	waitForText(t, tab, "2 schedulers")

	// Cause a parked key, failed runs, a pause, a failover and lock contention.
	require.NoError(t, inventory.producer.Set(t.Context(), "stock:0", "quantity", "n/a"))
	for range exportsBeforeFailure + 2 {
		for _, job := range []string{"billing/send-invoices", "billing/export-ledger"} {
			runBinary(t, "schedule", "trigger", job, "--wait", "--redis", redis.URL())
		}
	}
	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/schedules/billing/send-invoices")))
	pressButton(t, tab, "Pause...")
	typeReason(t, tab, "the tax table is wrong")
	pressButton(t, tab, "Pause")
	waitForText(t, tab, "JOB PAUSED")
	perform(t, tab, chromedp.Navigate(operatorURL(dashboard, ownSite, "/")))
	waitForText(t, tab, "RUN FAILED")
	stopFirstWorker()
	waitForText(t, tab, "took over from")
	time.Sleep(15 * time.Second) // let the rates settle and the charts fill
	shop.holdLock("checkout:order:48213", "api-1/5120")
	shop.holdLock("checkout:order:48213", "api-2/4987")
	waitForText(t, tab, "checkout:order:48213")

	_, err := chromedp.Call(tab, emulation.SetScrollbarsHidden, emulation.SetScrollbarsHiddenParams{Hidden: true})
	require.NoError(t, err)
	const desktopWidth, minHeight = 1280, 600
	for _, shot := range []struct {
		name, path, scheme string
		width              int64
	}{
		{name: "overview", path: "/", scheme: "light", width: desktopWidth},
		{name: "overview-dark", path: "/", scheme: "dark", width: desktopWidth},
		{name: "overview-narrow", path: "/", scheme: "light", width: phoneWidth},
		{name: "overview-narrow-dark", path: "/", scheme: "dark", width: phoneWidth},
		{name: "flush", path: "/flush/inventory", scheme: "light", width: desktopWidth},
		{name: "job", path: "/schedules/billing/export-ledger", scheme: "light", width: desktopWidth},
	} {
		setColorScheme(t, tab, shot.scheme)
		perform(t, tab, chromedp.EmulateViewport(shot.width, minHeight), chromedp.Navigate(operatorURL(dashboard, ownSite, shot.path)))
		png, err := chromedp.Run(tab, chromedp.FullScreenshot(100))
		require.NoError(t, err, shot.name)
		require.NoError(t, os.WriteFile(filepath.Join(dir, shot.name+".png"), png, 0o644))
	}
}

// An exampleShop runs the services in the screenshots. They use the library, which accepts any label. The binary would
// show the name of the host that runs the test.
type exampleShop struct {
	t       *testing.T
	conn    lockkeeper.Conn
	exports *atomic.Int32 // runs of export-ledger, on all schedulers
}

const exportsBeforeFailure = 6

func (s exampleShop) newClient(label string) *lockkeeper.Client {
	locks, err := lockkeeper.New(s.conn, lockkeeper.Config{Label: label})
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = locks.Close(context.Background()) })
	return locks
}

// start runs a service until stop is called or the test ends.
func (s exampleShop) start(service func(context.Context) error) (stop func()) {
	ctx, stop := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		err := service(ctx)
		assert.Error(s.t, ctx.Err(), "the service must run until it is canceled", err)
	})
	s.t.Cleanup(running.Wait)
	return stop
}

// holdLock waits for a lock in the background, and holds it until the test ends.
func (s exampleShop) holdLock(name, label string) {
	lock := s.newClient(label).Mutex(name)
	s.start(func(ctx context.Context) error {
		return lock.Do(ctx, func(ctx context.Context, _ *lockkeeper.Lease) error {
			<-ctx.Done()
			return nil
		})
	})
}

func (s exampleShop) startScheduler(label string) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(s.t, err)
	job := func(name string, when schedule.When, duration time.Duration, result func() error) schedule.Job {
		return schedule.Job{Name: name, When: when, Run: func(context.Context, schedule.Tick) error {
			time.Sleep(duration/2 + rand.N(duration/2))
			return result()
		}}
	}
	succeed := func() error { return nil }
	export := func() error {
		if s.exports.Add(1) > exportsBeforeFailure {
			return errors.New("upload timed out")
		}
		return nil
	}

	scheduler, err := schedule.New(s.newClient(label), schedule.Config{Name: "billing", Label: label},
		job("export-ledger", schedule.Cron("30 2 * * MON-FRI", berlin), 2*time.Second, export),
		job("send-invoices", schedule.Cron("*/15 * * * *", berlin), 1400*time.Millisecond, succeed),
		job("sync-payments", schedule.Every(3*time.Second), 1200*time.Millisecond, succeed),
	)
	require.NoError(s.t, err)
	s.start(scheduler.Run)
}

// An exampleFlushJob mirrors one field of the hashes PREFIX:{id} to a table named after the job.
type exampleFlushJob struct {
	exampleShop
	name, prefix, field string
	db                  *sql.DB
	producer            *flush.Producer
}

func (s exampleShop) newFlushJob(name, prefix, field string) exampleFlushJob {
	db, err := sql.Open("sqlite", filepath.Join(s.t.TempDir(), "shop.db")+"?_pragma=busy_timeout(10000)")
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = db.Close() })
	_, err = db.Exec(fmt.Sprintf("CREATE TABLE %s (id INTEGER PRIMARY KEY, %s INTEGER)", name, field))
	require.NoError(s.t, err)

	producer, err := flush.NewProducer(s.conn, "", name)
	require.NoError(s.t, err)
	return exampleFlushJob{exampleShop: s, name: name, prefix: prefix, field: field, db: db, producer: producer}
}

func (j exampleFlushJob) startWorker(label string) (stop func()) {
	config := flush.Config{Job: j.name, Label: label, Mappings: []flush.Mapping{{
		Keys:    j.prefix + ":{id}",
		Source:  flush.Hashes,
		Table:   j.name,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: j.field, Type: flush.Int64}},
	}}}
	locks := j.newClient(label)
	engine, err := flush.Open(j.t.Context(), locks, j.db, sqlfence.SQLite, config)
	require.NoError(j.t, err)
	return j.start(func(ctx context.Context) error { return engine.Run(ctx, locks) })
}

// writeEvery simulates the application's writes.
func (j exampleFlushJob) writeEvery(interval time.Duration) {
	const keys = 5000
	j.start(func(ctx context.Context) (err error) {
		for i := 0; err == nil; i++ {
			err = j.producer.Set(ctx, fmt.Sprintf("%s:%d", j.prefix, 1+i%keys), j.field, strconv.Itoa(i))
			time.Sleep(interval)
		}
		return err
	})
}
