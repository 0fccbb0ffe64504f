package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// workerEnv is the environment variable that makes this program a worker, which does one job.
// An argument would not work with the program of the tests.
const workerEnv = "LOCKKEEPER_BENCH_WORKER"

// A message is one line between the coordinator and a worker, in either direction.
type message struct {
	Kind string          `json:"kind"`
	Data json.RawMessage `json:"data,omitempty"`
}

func newMessage(kind string, data any) (message, error) {
	encoded, err := json.Marshal(data)
	return message{kind, encoded}, err
}

// open checks the kind of a message and decodes its data. If the message is an error, open
// returns it.
func (m message) open(kind string, data any) error {
	switch m.Kind {
	case kind:
	case "error":
		var text string
		if err := json.Unmarshal(m.Data, &text); err != nil {
			return err
		}

		return errors.New(text)
	default:
		return fmt.Errorf("message %q came instead of %q", m.Kind, kind)
	}

	if data == nil {
		return nil
	}

	return json.Unmarshal(m.Data, data)
}

// A process is a worker as the coordinator sees it.
type process struct{ *rig.Child }

// startWorker starts a worker and sends it the job. The worker ends with its input, so at the
// latest with this process.
func startWorker(j job) (*process, error) {
	child, err := rig.StartChild(workerEnv, os.Stderr)
	if err != nil {
		return nil, err
	}

	p := &process{child}
	return p, p.send("job", j)
}

// send sends the worker a message. It does not notice if the worker has ended; receive does.
func (p *process) send(kind string, data any) error {
	m, err := newMessage(kind, data)
	if err == nil {
		p.Tell(m)
	}

	return err
}

// receive waits for the worker's next message, which must be of that kind.
func (p *process) receive(ctx context.Context, kind string, data any) error {
	select {
	case line, ok := <-p.Heard:
		if !ok {
			<-p.Exited()
			return fmt.Errorf("worker ended before it said %q: %v", kind, p.Err())
		}

		var m message
		if err := json.Unmarshal(line, &m); err != nil {
			return err
		}

		return m.open(kind, data)
	case <-ctx.Done():
		return fmt.Errorf("worker has not said %q: %w", kind, ctx.Err())
	}
}

// stop makes the worker end, and returns the error with which it ended.
func (p *process) stop() error {
	p.End()
	if !p.AwaitExit(3 * time.Second) {
		p.Kill()
	}

	return p.Err()
}

// pause suspends a process, and returns when it no longer runs.
func pause(ctx context.Context, p interface {
	Stop()
	PID() int
}) error {
	p.Stop()
	for !rig.IsStopped(p.PID()) {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(100 * time.Microsecond):
		}
	}

	return nil
}
