package demo_test

import (
	"context"
	"encoding/json"
	"errors"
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
		Screen:  screen,
		Width:   func() int { return 80 },
	}
}

// app returns the program with --redis URL, or without it if the URL is "". Its workers are this test
// binary, started again.
func app(url string) *cli.App {
	a := cli.NewApp(nil, io.Discard, io.Discard, append(os.Environ(), clitest.AsProgram+"=1",
		"LOCKKEEPER_REDIS=nonsense", "LOCKKEEPER_REDIS_PASSWORD=wrong", "LOCKKEEPER_REDIS_CA_FILE=none")) // must be ignored
	a.Log = slog.New(slog.DiscardHandler)
	if url != "" {
		a.UseRedis(url)
	}
	return a
}

func run(t *testing.T, a *cli.App, o demo.Options) *demo.Summary {
	t.Helper()
	s, err := demo.Run(t.Context(), a, o)
	require.NoError(t, err)
	if !s.OK {
		var b strings.Builder
		s.Print(&b)
		t.Fatalf("the demo failed:\n%s", b.String())
	}
	return s
}

func checkFaults(t *testing.T, s *demo.Summary, screen string) {
	t.Helper()
	var causes []string
	for _, takeover := range s.Takeovers {
		causes = append(causes, takeover.Cause)
		if takeover.GapMS <= 0 || takeover.Cause != "lost" && takeover.From == takeover.To { // on a busy machine, a worker can lose its lease, and be the next one itself
			t.Errorf("takeover %+v", takeover)
		}
	}
	got := strings.Join(causes, " ")
	assert.Contains(t, got, "killed")
	assert.Contains(t, got, "stopped")
	if s.Refused < 1 || s.Compared.Keys == 0 || s.Compared.Fields == 0 || s.Compared.Keys != s.Compared.Rows {
		t.Errorf("refused %d, compared %+v", s.Refused, s.Compared)
	}
	if s.Flushed.Upserts == 0 || s.Written.Sets == 0 || s.Written.Deletes == 0 {
		t.Errorf("written %+v, flushed %+v", s.Written, s.Flushed)
	}
	if v := s.Views; v.Counted == 0 || v.Stored != v.Counted || (s.Reloaded != nil && s.Reloaded.Views.Stored != v.Counted+1) {
		t.Errorf("views: %s; reloaded %+v", v, s.Reloaded)
	}
	isEmbedded := s.Redis == "embedded"
	if r := s.Reloaded; (r != nil) != isEmbedded || (isEmbedded && (r.Loaded != s.Compared.Keys || r.Compared.Fields != s.Compared.Fields)) {
		t.Errorf("Redis %s: compared %+v, reloaded %+v", s.Redis, s.Compared, r)
	}
	for _, word := range []string{"EMPTIED", "HALTS", "LOADED"} {
		if strings.Contains(screen, word) != isEmbedded {
			t.Errorf("the screen has to say %s with the embedded Redis, and only then:\n%s", word, screen)
		}
	}
	for _, want := range []string{"KILLED", "REFUSED", "took over from", "lock loss detection is now disabled"} {
		if !strings.Contains(screen, want) {
			t.Errorf("the screen never said %q:\n%s", want, screen)
		}
	}
}

func TestDemo(t *testing.T) {
	t.Parallel()
	screen := &clitest.SyncBuffer{}
	s := run(t, app(""), options(screen))
	checkFaults(t, s, screen.String())
	assert.Equal(t, s.Redis, "embedded")
	assert.NotContains(t, screen.String(), "backlog", "the counters are printed without a terminal", screen)
}

// With --serve, a web page shows the workers while the demo runs, and how fast they flush. An interrupted demo says
// that it has proved nothing.
func TestDemoServesUntilInterrupted(t *testing.T) {
	t.Parallel()
	screen := &clitest.SyncBuffer{}
	o := options(screen)
	o.Serve, o.Seconds = true, 3600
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
			answer, err := http.Get(url)
			if err != nil {
				return false
			}
			defer func() { _ = answer.Body.Close() }()
			body, _ := io.ReadAll(answer.Body)
			return strings.Contains(string(body), "worker-") && strings.Contains(string(body), " keys/s flushed")
		})
	})
	s, err := demo.Run(ctx, app(""), o)
	reader.Wait()
	require.NoError(t, err)
	wantNothingProved(t, s, "interrupted; the results were not verified")
}

// A server that may evict any key can't have the view counter, and the rest of the show works there.
func TestDemoOnACache(t *testing.T) {
	testcost.Long(t, "the variants of the demo")
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--maxmemory", "100mb", "--maxmemory-policy", "allkeys-lru"))
	if s := run(t, app(server.URL()), options(&clitest.SyncBuffer{})); !strings.Contains(s.Views.Skipped, "allkeys-lru") {
		t.Errorf("views: %s", s.Views)
	}
}

func TestDemoOnARealServer(t *testing.T) {
	testcost.Long(t, "the variants of the demo")
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, "SET", "somebody:else", "1")
	screen := &clitest.SyncBuffer{}
	o := options(screen)
	o.Live, o.Color = true, true
	checkFaults(t, run(t, app(server.URL()), o), screen.String())
	if n := server.Do(t, "DBSIZE"); n != int64(1) {
		t.Errorf("%v keys are left, want the one that was there before: %v", n, server.Do(t, "KEYS", "*"))
	}
	assert.Contains(t, screen.String(), "\x1b[32m", "no colours on a terminal that takes them")
	assert.GreaterOrEqual(t, strings.Count(screen.String(), "  backlog    "), 2, "the counters are not redrawn on a terminal", screen)
}

func TestDemoWithInput(t *testing.T) {
	testcost.Long(t, "the variants of the demo")
	t.Parallel()
	dir := t.TempDir()
	input, db := filepath.Join(dir, "in.jsonl"), filepath.Join(dir, "out.db")
	var b strings.Builder
	for i := range 100 {
		line, _ := json.Marshal(map[string]any{
			"id": fmt.Sprintf("pkg:%d", i), "size": i, "name": fmt.Sprintf("näme \"%d\"\t'", i), "new": i%2 == 0, "none": nil,
		})
		b.Write(append(line, '\n'))
	}
	require.NoError(t, os.WriteFile(input, []byte(b.String()), 0o600))
	screen := &clitest.SyncBuffer{}
	o := options(screen)
	o.Input, o.DB, o.Keep = input, db, true
	s := run(t, app(""), o)
	checkFaults(t, s, screen.String())
	if s.Compared.Keys != 100 || s.Compared.Fields != 300 {
		t.Errorf("compared %+v; want all 100 records with 3 fields", s.Compared)
	}
	_, err := os.Stat(db)
	assert.NoError(t, err)
	var text strings.Builder
	s.Print(&text)
	_, logs, told := strings.Cut(text.String(), "kept        database: "+db+"; worker logs: ")
	if logs = strings.TrimSpace(logs); !told {
		t.Errorf("--keep does not say where:\n%s", text.String())
	} else if _, err := os.Stat(filepath.Join(logs, "worker-1.log")); err != nil {
		t.Error(err)
	} else {
		_ = os.RemoveAll(logs)
	}
	o.Input = ""
	_, err = demo.Run(t.Context(), app(""), o)
	assert.ErrorIs(t, err, demo.ErrUsage, "a database with rows of another run")
}

// wantNothingProved fails the test unless the summary has only this failure, and no comparison.
func wantNothingProved(t *testing.T, s *demo.Summary, failure string) {
	t.Helper()
	var b strings.Builder
	s.Print(&b)
	if s.OK || len(s.Failures) != 1 || s.Failures[0] != failure {
		t.Errorf("OK %t, failures %q; want only %q", s.OK, s.Failures, failure)
	}
	text := b.String()
	assert.Contains(t, text, "compared    skipped")
	assert.NotContains(t, text, "differences")
}

func TestDemoWithoutItsRedis(t *testing.T) {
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
	wantNothingProved(t, s, "Redis at "+server.Addr()+" has not responded for 10 s; the results were not verified")
	assert.Contains(t, screen.String(), "Redis at "+server.Addr()+" has been UNRESPONSIVE for ", "the screen does not say so", screen)
}

func TestOptionsAreChecked(t *testing.T) {
	for name, change := range map[string]func(o *demo.Options){
		"two workers":  func(o *demo.Options) { o.Workers = 2 },
		"many workers": func(o *demo.Options) { o.Workers = 33 },
		"no rate":      func(o *demo.Options) { o.Rate = 0 },
		"short TTL":    func(o *demo.Options) { o.TTL = 100 * time.Millisecond },
		"odd TTL":      func(o *demo.Options) { o.TTL = 600*time.Millisecond + 1 },
		"short show":   func(o *demo.Options) { o.Seconds = 1 },
		"no input":     func(o *demo.Options) { o.Input = "does-not-exist.jsonl" },
		"negative":     func(o *demo.Options) { o.Seconds = -1 },
		"unending TTL": func(o *demo.Options) { o.TTL = time.Hour },
	} {
		t.Run(name, func(t *testing.T) {
			o := options(&clitest.SyncBuffer{})
			change(&o)
			_, err := demo.Run(t.Context(), app(""), o)
			if !errors.Is(err, demo.ErrUsage) || o.Input == "" && !strings.Contains(err.Error(), ": must be from ") {
				t.Errorf("got %v; want ErrUsage with the limits", err)
			}
		})
	}
}

func TestUnreachableRedis(t *testing.T) {
	server := redistest.Start(t)
	server.Kill()
	clitest.Run(t, "demo", "--redis", server.URL()).Assert(t, cli.ExitUnavailable, "", "lockkeeper: no answer from Redis at "+server.Addr()+": dial tcp ")
}

func TestDemoWithoutItsDatabase(t *testing.T) {
	dir := t.TempDir()
	clitest.Run(t, "demo", "--db", filepath.Join(dir, "none", "x.db")).Assert(t, cli.ExitUnavailable, "", "does not exist")
	clitest.Run(t, "demo", "--db", dir).Assert(t, cli.ExitUnavailable, "", dir)
}
