package packaging_test

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// TestMeteringRecipe tries to close last month while some of its usage is missing, and again after each fix. The
// application keeps counting in the current hour.
func TestMeteringRecipe(t *testing.T) {
	skipUnless(t, "hash psql")
	buildBinary(t)
	now := time.Now().UTC()
	end := time.Date(now.Year(), now.Month(), 1, 0, 0, 0, 0, time.UTC)
	start := end.AddDate(0, -1, 0)
	if time.Until(end.AddDate(0, 1, 0)) < 10*time.Minute {
		t.Skip("the month could end during the test")
	}
	keyAt := func(hour time.Time) string { return "usage:7:" + hour.Format("2006010215") }
	firstHour, lastHour := keyAt(start), keyAt(end.Add(-time.Hour))
	hour24 := "usage:7:" + start.Format("20060102") + "24"

	s := newRecipeSite(t, storetest.NewDatabase(t, "PostgreSQL"))
	s.exec("CREATE TABLE monthly_usage (tenant bigint, month date, metric text, units bigint, PRIMARY KEY (tenant, month, metric))")
	s.startJob("usage", findBlock(t, flushGuide, `  - keys: "usage:`))
	schedule := findBlock(t, flushGuide, "schedule: invoices\n")
	require.NoError(t, os.WriteFile(filepath.Join(s.folder, "invoices.yaml"), []byte(schedule), 0o600))
	s.serve("PGTZ=Asia/Tokyo DB_URL=$LOCKKEEPER_DATABASE lockkeeper schedule run -f invoices.yaml", "", 1)
	s.waitFor("the scheduler has joined", func() bool {
		_, code := s.run("lockkeeper schedule ls -f invoices.yaml --check")
		return code == 0
	})
	closeMonth := s.quoteGuide("lockkeeper schedule trigger invoices") + " --wait"
	const totals = "SELECT month || ' ' || metric || ' ' || units FROM monthly_usage ORDER BY metric"
	assertRefused := func(cause string) {
		t.Helper()
		out, code := s.run(closeMonth)
		assert.Equal(t, code, 1, out)
		assert.Contains(t, s.mustRun("lockkeeper schedule logs invoices/close-month"), cause)
		assert.Equal(t, s.column(totals), "")
	}

	conn := redistest.NewConn(s.redis.Addr())
	t.Cleanup(conn.Close)
	app := new(visitors)
	t.Cleanup(app.stop)
	app.start(func(string) error {
		_, err := conn.Do(context.Background(), "HINCRBY", keyAt(now), "visits", "1")
		return err
	})
	app.awaitWrites(t)

	s.redis.Do(t, "HINCRBY", keyAt(start.Add(-time.Hour)), "calls", "9000")
	s.redis.Do(t, "HINCRBY", firstHour, "calls", "5")
	s.redis.Do(t, "HINCRBY", lastHour, "calls", "5")
	s.redis.Do(t, "HINCRBY", keyAt(end), "calls", "9000")
	s.redis.Do(t, "HINCRBYFLOAT", lastHour, "gigabytes", "1.5")
	assertRefused("parked")

	s.redis.Do(t, "HINCRBY", lastHour, "gigabytes", "2")
	s.mustRun("lockkeeper flush parked drop -f usage.yaml --all --yes")
	s.redis.Do(t, "HINCRBY", hour24, "calls", "1000")
	assertRefused("except")

	s.redis.Do(t, "RENAME", hour24, keyAt(start.Add(24*time.Hour)))
	s.mustRun(closeMonth)

	month := start.Format(time.DateOnly)
	want := month + " calls 1010 " + month + " gigabytes 2"
	assert.Equal(t, s.column(totals), want)

	s.redis.Do(t, "HINCRBY", lastHour, "calls", "1")
	app.stop()
	s.mustRun(closeMonth)

	assert.Equal(t, s.column(totals), want, "late usage must not change a stored total")
	assert.Equal(t, s.column("SELECT sum(units) FROM hourly_usage WHERE metric = 'calls'"), "19011")
	assert.Equal(t, s.column("SELECT units FROM hourly_usage WHERE metric = 'visits'"), strconv.Itoa(len(app.clients[0].acknowledged)))
}
