package main

import (
	"context"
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
func start(t *testing.T, addr string) (out *terminal, interrupt func()) {
	ctx, cancel := context.WithCancel(t.Context())
	out = new(terminal)
	var running sync.WaitGroup
	running.Go(func() {
		if err := run(ctx, addr, out); err != nil {
			t.Error(err)
		}
	})
	interrupt = func() { cancel(); running.Wait() }
	t.Cleanup(interrupt)
	return out, interrupt
}

func TestStandbyTakesOver(t *testing.T) {
	server := redistest.Start(t)
	first, interrupt := start(t, server.Addr())
	redistest.WaitFor(t, "the first process is elected", func() bool { return first.shows("elected, with fence ") })

	second, _ := start(t, server.Addr())
	redistest.WaitFor(t, "the first process works while the second stands by", func() bool {
		return first.shows("working") && second.shows("standing by")
	})
	if second.shows("elected") {
		t.Error("both processes are elected, want only the first")
	}

	interrupt()
	if !first.shows("stopped: ") {
		t.Error("the first process did not report that it stopped")
	}
	redistest.WaitFor(t, "the second process is elected", func() bool { return second.shows("elected, with fence ") })
}
