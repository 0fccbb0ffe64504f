package cli

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// outletMost is how many pieces an outlet keeps for a slow reader. Commands can fill three quarters
	// of that, which leaves room for the log.
	outletMost = 1024

	// outletPatience is how long, in total, a slow reader can hold up one stream of a command.
	outletPatience = time.Second

	// outletRest is how long the program waits at its end for the reader to take the rest.
	outletRest = time.Second
)

// An AsyncWriter passes its input on in a goroutine of its own: a goroutine that logs may hold locks, and must
// not wait for a terminal that Ctrl-S has stopped, or for a pipe that no process reads. Pieces that do
// not fit are dropped, and counted. Each Write is one piece.
type AsyncWriter struct {
	w    io.Writer
	tell func(dropped int64) // called when the reader has caught up

	start   sync.Once
	pieces  chan piece
	room    chan struct{} // has one value for each piece of a command
	dropped atomic.Int64
	closing chan struct{}
	done    chan struct{}
}

type piece struct {
	text      []byte
	ofCommand bool
}

func newOutlet(w io.Writer, tell func(dropped int64)) *AsyncWriter {
	return &AsyncWriter{
		w:       w,
		tell:    tell,
		pieces:  make(chan piece, outletMost),
		room:    make(chan struct{}, outletMost*3/4),
		closing: make(chan struct{}),
		done:    make(chan struct{}),
	}
}

// NewAsyncWriter makes an outlet whose losses are logged.
func (a *App) NewAsyncWriter(w io.Writer) *AsyncWriter {
	return newOutlet(w, func(lines int64) { a.Log.Warn("output was dropped because its reader was too slow", "lines", lines) })
}

// Write never waits, and never fails.
func (o *AsyncWriter) Write(b []byte) (int, error) {
	o.add(piece{text: b})
	return len(b), nil
}

// add queues a piece, and reports whether there was room.
func (o *AsyncWriter) add(p piece) bool {
	o.start.Do(func() { go o.pass() })
	p.text = bytes.Clone(p.text)
	select {
	case o.pieces <- p:
		return true
	default:
		o.dropped.Add(1)
		return false
	}
}

// pass passes pieces on until the outlet is closed and empty.
func (o *AsyncWriter) pass() {
	defer close(o.done)

	for {
		select {
		case p := <-o.pieces:
			o.show(p)
		case <-o.closing:
			if len(o.pieces) == 0 {
				return
			}
		}
	}
}

func (o *AsyncWriter) show(p piece) {
	_, _ = o.w.Write(p.text) // like a log, the output may fail
	if p.ofCommand {
		<-o.room
	}

	if len(o.pieces) > 0 { // the dropped pieces came after the waiting ones
		return
	}

	if n := o.dropped.Swap(0); n > 0 {
		o.tell(n)
	}
}

// Close waits for a short time until everything is passed on. If the reader is stuck, the goroutine ends
// with the process.
func (o *AsyncWriter) Close() {
	close(o.closing)
	o.start.Do(func() { close(o.done) }) // nothing was written
	select {
	case <-o.done:
	case <-time.After(outletRest):
	}
}

// A patient writer is one stream of a command. A slow reader holds the command up, as a pipe would, but
// only for a limited time: the command has a lock.
type patient struct {
	*AsyncWriter
	left time.Duration
}

func (p *patient) Write(b []byte) (int, error) {
	if !p.hasRoom() {
		p.dropped.Add(1)
	} else if !p.add(piece{b, true}) {
		<-p.room
	}

	return len(b), nil
}

// CommandWriter returns a writer for one stream of a command.
func (o *AsyncWriter) CommandWriter() io.Writer { return &patient{o, outletPatience} }

// IsTerminal reports whether the output is a terminal.
func (o *AsyncWriter) IsTerminal() bool { return isTerminal(o.w) }

// hasRoom takes room for a piece. It waits for it while there is patience left.
func (p *patient) hasRoom() bool {
	select {
	case p.room <- struct{}{}:
		return true
	default:
	}

	if p.left <= 0 {
		return false
	}

	began := time.Now()
	defer func() { p.left -= time.Since(began) }()

	select {
	case p.room <- struct{}{}:
		return true
	case <-time.After(p.left):
		return false
	}
}
