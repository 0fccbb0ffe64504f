package flushtest

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A Worker is one process of a job, simulated in this process: a lock client and a running
// engine.
type Worker struct {
	Locks     *lockkeeper.Client
	LastEpoch atomic.Int64 // 0 until it has been active
	Terms     atomic.Int64 // how often it has become active
	IsActive  atomic.Bool
	Log       LogBuffer
	Cancel    context.CancelFunc // like Stop, but doesn't wait

	t     *testing.T
	name  string
	ended chan error
}

// WaitForLog waits until the worker's log contains text.
func (wk *Worker) WaitForLog(text string) {
	wk.t.Helper()
	redistest.WaitFor(wk.t, wk.name+" logs "+text, func() bool { return wk.Log.Contains(text) })
}

// Stop shuts the worker down as a signal would, and waits for it. It is idempotent.
func (wk *Worker) Stop() {
	wk.t.Helper()
	wk.Cancel()
	select {
	case err, open := <-wk.ended:
		if open && !errors.Is(err, context.Canceled) {
			wk.t.Errorf("worker %s: got error %v, want context.Canceled", wk.name, err)
		}
	case <-time.After(Timeout):
		wk.t.Fatalf("timed out waiting for worker %s to stop", wk.name)
	}

	select {
	case wk.ended <- context.Canceled: // for the next stop
	default:
	}
}

// A LogBuffer collects a worker's log. It is safe for concurrent use.
type LogBuffer struct {
	mu   sync.Mutex
	text []byte
}

// Write adds to the log.
func (s *LogBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text = append(s.text, p...)
	return len(p), nil
}

// Contains reports whether the log contains want.
func (s *LogBuffer) Contains(want string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return bytes.Contains(s.text, []byte(want))
}
