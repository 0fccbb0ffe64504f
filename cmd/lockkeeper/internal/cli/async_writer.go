package cli

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxQueuedChunks is how many writes an AsyncWriter buffers for a slow reader. Command output may use three
	// quarters of the queue, which leaves room for log records.
	maxQueuedChunks = 1024

	// maxBlockTime is the total time for which a slow reader may block one output stream of a command.
	maxBlockTime = time.Second

	// drainTimeout is how long Close waits for the queue to drain.
	drainTimeout = time.Second
)

// An AsyncWriter queues writes and forwards them from a background goroutine. A goroutine that logs may hold locks, so
// it must not block on a terminal suspended with Ctrl-S or on a pipe that nobody reads.
//
// Each Write queues one chunk. When the queue is full, chunks are dropped and counted.
type AsyncWriter struct {
	out       io.Writer
	onDropped func(dropped int64) // called when the reader has caught up

	start        sync.Once
	chunks       chan chunk
	commandSlots chan struct{} // semaphore that limits queued command output
	dropped      atomic.Int64
	closing      chan struct{}
	done         chan struct{}
}

type chunk struct {
	text        []byte
	fromCommand bool
}

func newAsyncWriter(w io.Writer, onDropped func(dropped int64)) *AsyncWriter {
	return &AsyncWriter{
		out:          w,
		onDropped:    onDropped,
		chunks:       make(chan chunk, maxQueuedChunks),
		commandSlots: make(chan struct{}, maxQueuedChunks*3/4),
		closing:      make(chan struct{}),
		done:         make(chan struct{}),
	}
}

// NewAsyncWriter returns an AsyncWriter that logs a warning about dropped output.
func (a *App) NewAsyncWriter(w io.Writer) *AsyncWriter {
	return newAsyncWriter(w, func(lines int64) { a.Log.Warn("output was dropped because its reader was too slow", "lines", lines) })
}

// Write never blocks or fails.
func (w *AsyncWriter) Write(b []byte) (int, error) {
	w.enqueue(chunk{text: b})
	return len(b), nil
}

// enqueue queues a copy of the chunk, and reports whether there was room.
func (w *AsyncWriter) enqueue(c chunk) bool {
	w.start.Do(func() { go w.run() })
	c.text = bytes.Clone(c.text)
	select {
	case w.chunks <- c:
		return true
	default:
		w.dropped.Add(1)
		return false
	}
}

// run forwards chunks until the writer is closed and the queue is empty.
func (w *AsyncWriter) run() {
	defer close(w.done)

	for {
		select {
		case c := <-w.chunks:
			w.writeChunk(c)
		case <-w.closing:
			if len(w.chunks) == 0 {
				return
			}
		}
	}
}

func (w *AsyncWriter) writeChunk(c chunk) {
	_, _ = w.out.Write(c.text) // output is best effort
	if c.fromCommand {
		<-w.commandSlots
	}

	if len(w.chunks) > 0 { // report drops only after the chunks that preceded them
		return
	}

	if n := w.dropped.Swap(0); n > 0 {
		w.onDropped(n)
	}
}

// Close waits up to drainTimeout for queued output to be written. If the reader is stuck, the background goroutine
// remains until the process exits.
func (w *AsyncWriter) Close() {
	close(w.closing)
	w.start.Do(func() { close(w.done) }) // nothing was written
	select {
	case <-w.done:
	case <-time.After(drainTimeout):
	}
}

// A commandWriter carries one output stream of a child process. It applies backpressure like a pipe, but only for a
// limited time, because the command holds a lock.
type commandWriter struct {
	*AsyncWriter
	waitBudget time.Duration
}

func (c *commandWriter) Write(b []byte) (int, error) {
	if !c.acquireSlot() {
		c.dropped.Add(1)
	} else if !c.enqueue(chunk{b, true}) {
		<-c.commandSlots
	}

	return len(b), nil
}

// CommandWriter returns a writer for one output stream of a child process. It blocks for up to maxBlockTime in total
// before it drops output.
func (w *AsyncWriter) CommandWriter() io.Writer { return &commandWriter{w, maxBlockTime} }

// IsTerminal reports whether the output is a terminal.
func (w *AsyncWriter) IsTerminal() bool { return isTerminal(w.out) }

// acquireSlot reserves queue space for one chunk, waiting no longer than the remaining budget. It reports whether it
// succeeded.
func (c *commandWriter) acquireSlot() bool {
	select {
	case c.commandSlots <- struct{}{}:
		return true
	default:
	}

	if c.waitBudget <= 0 {
		return false
	}

	began := time.Now()
	defer func() { c.waitBudget -= time.Since(began) }()

	select {
	case c.commandSlots <- struct{}{}:
		return true
	case <-time.After(c.waitBudget):
		return false
	}
}
