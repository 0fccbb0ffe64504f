package demo_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/demo"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestMain(m *testing.M) {
	clitest.Main(m, cli.Section{Commands: []cli.Command{demo.Command, demo.WorkerCommand}})
}

func options(screen *clitest.SyncBuffer) demo.Options {
	return demo.Options{
		Seconds: 8,
		Workers: 3,
		Rate:    50,
		TTL:     2 * time.Second,
		Screen:  &cli.Screen{Out: screen, Size: func() (int, int) { return 80, 24 }},
	}
}

const embeddedRedis = ""

// app returns an App that uses the Redis at url, or embeddedRedis. Its workers re-execute this test binary.
func app(url string) *cli.App {
	a := cli.NewApp(nil, io.Discard, io.Discard, append(os.Environ(), clitest.AsProgram+"=1",
		"LOCKKEEPER_REDIS=nonsense", "LOCKKEEPER_REDIS_PASSWORD=wrong", "LOCKKEEPER_REDIS_CA_FILE=none")) // must be ignored
	a.Log = slog.New(slog.DiscardHandler)
	if url != embeddedRedis {
		a.UseRedis(url)
	}
	return a
}

func run(t *testing.T, a *cli.App, o demo.Options) *demo.Summary {
	t.Helper()
	s, err := demo.Run(t.Context(), a, o)
	require.NoError(t, err)
	require.True(t, s.OK, "the demo must succeed", printed(s))
	return s
}

func printed(s *demo.Summary) string {
	var out strings.Builder
	s.Print(&out)
	return out.String()
}

// checkFaults checks that the demo injected each fault, reported it and lost no data.
func checkFaults(t *testing.T, s *demo.Summary, screen string) {
	t.Helper()
	var causes []string
	for _, takeover := range s.Takeovers {
		causes = append(causes, takeover.Cause)
		assert.Greater(t, takeover.GapMS, 0, takeover)
		if takeover.Cause != "lost" { // on a busy machine, a worker can lose its lease and reacquire it
			assert.NotEqual(t, takeover.To, takeover.From, takeover)
		}
	}
	got := strings.Join(causes, " ")
	assert.Contains(t, got, "killed")
	assert.Contains(t, got, "stopped")

	assert.GreaterOrEqual(t, s.Refused, 1, "rejected writes")
	assert.NotEqual(t, s.Compared.Keys, 0, "compared keys")
	assert.NotEqual(t, s.Compared.Fields, 0, "compared fields")
	assert.Equal(t, s.Compared.Rows, s.Compared.Keys, "compared rows")
	assert.NotEqual(t, s.Flushed.Upserts, 0, "upserts")
	assert.NotEqual(t, s.Written.Sets, 0, "sets")
	assert.NotEqual(t, s.Written.Deletes, 0, "deletes")
	assert.NotEqual(t, s.Views.Counted, 0, "counted views")
	assert.Equal(t, s.Views.Stored, s.Views.Counted, "stored views")

	isEmbedded := s.Redis == "embedded"
	assert.Equal(t, s.Reloaded != nil, isEmbedded, "only the embedded Redis is emptied and reloaded")
	if s.Reloaded != nil {
		assert.Equal(t, s.Reloaded.Views.Stored, s.Views.Counted+1, "views after the reload")
		assert.Equal(t, s.Reloaded.Loaded, s.Compared.Keys, "reloaded keys")
		assert.Equal(t, s.Reloaded.Compared.Fields, s.Compared.Fields, "reloaded fields")
	}

	for _, word := range []string{"EMPTIED", "HALTS", "LOADED"} {
		assert.Equal(t, strings.Contains(screen, word), isEmbedded, word+" appears only with the embedded Redis", screen)
	}
	for _, want := range []string{"KILLED", "REFUSED", "took over from", "lock loss detection is now disabled"} {
		assert.Contains(t, screen, want)
	}
}

func TestDemo(t *testing.T) {
	t.Parallel()
	screen := &clitest.SyncBuffer{}

	s := run(t, app(embeddedRedis), options(screen))

	checkFaults(t, s, screen.String())
	assert.Equal(t, s.Redis, "embedded")
	assert.NotContains(t, screen.String(), "backlog", "counters must be printed only on a terminal")
}

// With --serve, the dashboard shows the workers and their flush rate. An interrupted demo reports that it verified
// nothing.
func TestDemoServesUntilInterrupted(t *testing.T) {
	t.Parallel()
	screen := &clitest.SyncBuffer{}
	o := options(screen)
	o.Serve = true
	o.Seconds = 3600
	ctx, cancel := context.WithCancel(t.Context())
	var reader sync.WaitGroup
	reader.Go(func() {
		defer cancel()
		redistest.WaitFor(t, "the page shows a worker and the rate", func() bool {
			_, rest, _ := strings.Cut(screen.String(), "Dashboard: ")
			url, _, ok := strings.Cut(rest, "\n")
			if !ok {
				return false
			}
			response, err := http.Get(url)
			if err != nil {
				return false
			}
			defer func() { _ = response.Body.Close() }()
			body, _ := io.ReadAll(response.Body)
			return strings.Contains(string(body), "worker-") && strings.Contains(string(body), "keys flushed")
		})
	})

	s, err := demo.Run(ctx, app(embeddedRedis), o)
	reader.Wait()

	require.NoError(t, err)
	assertUnverified(t, s, "interrupted; the results were not verified")
}

// The rest of the demo still works on such a server.
func TestDemoSkipsViewCounterIfRedisEvictsKeys(t *testing.T) {
	testcost.Long(t, "the variants of the demo")
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"))

	s := run(t, app(server.URL()), options(&clitest.SyncBuffer{}))

	assert.Contains(t, s.Views.Skipped, "allkeys-lru")
}

func TestDemoOnRealServerDeletesOnlyItsOwnKeys(t *testing.T) {
	testcost.Long(t, "the variants of the demo")
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, "SET", "somebody:else", "1")
	screen := &clitest.SyncBuffer{}
	o := options(screen)
	o.Screen.Live, o.Screen.Color = true, true

	s := run(t, app(server.URL()), o)

	checkFaults(t, s, screen.String())
	assert.Equal(t, server.Do(t, "DBSIZE").(int64), 1, server.Do(t, "KEYS", "*"))
	assert.Contains(t, screen.String(), "\x1b[32m", "a color terminal must get colors")
	assert.GreaterOrEqual(t, strings.Count(screen.String(), "  backlog    "), 2, "counters must be redrawn", screen)
}

// The cursor can't move above the first row, so each frame that is too high would scroll a copy off the screen.
func TestDemoFitsASmallTerminal(t *testing.T) {
	testcost.Long(t, "the variants of the demo")
	t.Parallel()
	screen := &clitest.SyncBuffer{}
	o := options(screen)
	o.Screen.Live = true
	o.Screen.Size = func() (int, int) { return 40, 12 }

	run(t, app(embeddedRedis), o)

	assert.Contains(t, screen.String(), "\x1b[11A", "a frame must leave one row for the cursor")
}

func TestDemoFlushesInputFileAndKeepsResults(t *testing.T) {
	testcost.Long(t, "the variants of the demo")
	t.Parallel()
	dir := t.TempDir()
	input, db := filepath.Join(dir, "in.jsonl"), filepath.Join(dir, "out.db")
	const records, fieldsPerRecord = 100, 3
	var b strings.Builder
	for i := range records {
		line, _ := json.Marshal(map[string]any{
			"id": fmt.Sprintf("pkg:%d", i), "size": i, "name": fmt.Sprintf("näme \"%d\"\t'", i), "new": i%2 == 0, "none": nil,
		})
		b.Write(append(line, '\n'))
	}
	require.NoError(t, os.WriteFile(input, []byte(b.String()), 0o600))
	screen := &clitest.SyncBuffer{}
	o := options(screen)
	o.Input = input
	o.DB = db
	o.Keep = true

	s := run(t, app(embeddedRedis), o)

	checkFaults(t, s, screen.String())
	assert.Equal(t, s.Compared.Keys, records)
	assert.Equal(t, s.Compared.Fields, records*fieldsPerRecord)

	_, err := os.Stat(db)
	assert.NoError(t, err, "--keep must keep the database")
	_, logs, found := strings.Cut(printed(s), "kept        database: "+db+"; worker logs: ")
	require.True(t, found, "--keep must print where the files are", printed(s))
	logs = strings.TrimSpace(logs)
	_, err = os.Stat(filepath.Join(logs, "worker-1.log"))
	require.NoError(t, err)
	_ = os.RemoveAll(logs)

	o.Input = ""
	_, err = demo.Run(t.Context(), app(embeddedRedis), o)
	assert.ErrorIs(t, err, demo.ErrUsage, "a database with rows of another run")
}

// assertUnverified checks that the summary has only this failure and no comparison.
func assertUnverified(t *testing.T, s *demo.Summary, failure string) {
	t.Helper()
	assert.False(t, s.OK, "the demo must not report success")
	assert.SliceEqual(t, s.Failures, []string{failure})
	text := printed(s)
	assert.Contains(t, text, "compared    skipped")
	assert.NotContains(t, text, "differences")
}

func TestDemoGivesUpIfRedisGoesDown(t *testing.T) {
	testcost.Long(t, "the variants of the demo")
	t.Parallel()
	server := redistest.Start(t)
	screen := &clitest.SyncBuffer{}
	o := options(screen)
	o.Seconds = 3600
	killed := make(chan struct{})
	go func() {
		defer close(killed)
		for !strings.Contains(screen.String(), "is active") && t.Context().Err() == nil {
			time.Sleep(10 * time.Millisecond)
		}
		server.Kill()
	}()

	s, err := demo.Run(t.Context(), app(server.URL()), o)
	<-killed

	require.NoError(t, err)
	assertUnverified(t, s, "Redis at "+server.Addr()+" has not responded for 10 s; the results were not verified")
	assert.Contains(t, screen.String(), "Redis at "+server.Addr()+" has been UNRESPONSIVE for ")
}

func TestInvalidOptionsAreRejected(t *testing.T) {
	for name, change := range map[string]func(o *demo.Options){
		"two workers":  func(o *demo.Options) { o.Workers = 2 },
		"many workers": func(o *demo.Options) { o.Workers = 33 },
		"no rate":      func(o *demo.Options) { o.Rate = 0 },
		"short TTL":    func(o *demo.Options) { o.TTL = 100 * time.Millisecond },
		"odd TTL":      func(o *demo.Options) { o.TTL = 600*time.Millisecond + 1 },
		"short run":    func(o *demo.Options) { o.Seconds = 1 },
		"no input":     func(o *demo.Options) { o.Input = "does-not-exist.jsonl" },
		"negative":     func(o *demo.Options) { o.Seconds = -1 },
		"long TTL":     func(o *demo.Options) { o.TTL = time.Hour },
	} {
		t.Run(name, func(t *testing.T) {
			o := options(&clitest.SyncBuffer{})
			change(&o)

			_, err := demo.Run(t.Context(), app(embeddedRedis), o)

			assert.ErrorIs(t, err, demo.ErrUsage)
			if o.Input == "" {
				assert.ErrorContains(t, err, ": must be from ")
			}
		})
	}
}

func TestUnreachableRedisIsReported(t *testing.T) {
	server := redistest.Start(t)
	server.Kill()

	clitest.Run(t, "demo", "--redis", server.URL()).
		Assert(t, cli.ExitUnavailable, "", "lockkeeper: no answer from Redis at "+server.Addr()+": dial tcp ")
}

func TestUnusableDatabasePathIsReported(t *testing.T) {
	dir := t.TempDir()
	clitest.Run(t, "demo", "--db", filepath.Join(dir, "none", "x.db")).Assert(t, cli.ExitUnavailable, "", "does not exist")
	clitest.Run(t, "demo", "--db", dir).Assert(t, cli.ExitUnavailable, "", dir)
}

func TestFailureIsPrintedOnStandardErrorWithJSON(t *testing.T) {
	testcost.Long(t, "the variants of the demo")
	t.Parallel()
	server := redistest.Start(t)
	process := clitest.Start(t, nil, "demo", "--json", "--seconds", "3600", "--redis", server.URL())
	process.WaitForLog("is active")

	server.Kill()

	process.WaitForLog("the demo failed: Redis at " + server.Addr() + " has not responded")
}
