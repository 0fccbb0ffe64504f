package main

import (
	"context"
	"database/sql"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A terminal collects the output of one run of the program.
type terminal struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *terminal) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *terminal) shows(text string) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return strings.Contains(o.text.String(), text)
}

// start runs the program. interrupt stops it as Ctrl-C does, and waits for it to exit.
func start(t *testing.T, addr, path string) (out *terminal, interrupt func()) {
	ctx, cancel := context.WithCancel(t.Context())
	out = new(terminal)
	var running sync.WaitGroup
	running.Go(func() {
		if err := run(ctx, addr, path, "views", out); err != nil {
			t.Error(err)
		}
	})
	interrupt = func() { cancel(); running.Wait() }
	t.Cleanup(interrupt)
	return out, interrupt
}

func TestStandbyContinuesTheFlush(t *testing.T) {
	server := redistest.Start(t)
	path := filepath.Join(t.TempDir(), "views.db")
	first, interruptFirst := start(t, server.Addr(), path)
	redistest.WaitFor(t, "the first worker is active", func() bool { return first.shows("active") })
	second, interruptSecond := start(t, server.Addr(), path)
	redistest.WaitFor(t, "the second worker stands by", func() bool { return second.shows("standing by") })

	server.Do(t, "INCRBY", "example:views:7", "3")
	redistest.WaitFor(t, "the first worker flushes", func() bool { return first.shows("counters flushed: 1") })
	if second.shows("active") {
		t.Error("both workers are active, want only the first")
	}

	interruptFirst()
	server.Do(t, "INCRBY", "example:views:7", "4")
	redistest.WaitFor(t, "the second worker flushes", func() bool { return second.shows("counters flushed: 1") })
	interruptSecond()

	db, err := sql.Open("sqlite", path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var views int
	if err := db.QueryRow("SELECT views FROM article_views WHERE id = 7").Scan(&views); err != nil {
		t.Fatal(err)
	}
	if want := 3 + 4; views != want {
		t.Errorf("got %d views, want %d", views, want)
	}
}
