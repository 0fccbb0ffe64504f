package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"
)

// A job is the task of a worker. The comment of a field names the kinds that use it.
type job struct {
	Kind   string        `json:"kind"`
	System string        `json:"system"`
	Addr   string        `json:"addr"`
	TTL    time.Duration `json:"ttl"`
	Name   string        `json:"name"` // of the lock, or the prefix of the locks' names

	Lock   lockKind `json:"lock"`             // cycles, rounds, contend
	Others int      `json:"others,omitempty"` // cycles, rounds: how many times another client holds each lock

	Goroutines int           `json:"goroutines,omitempty"` // cycles, rounds, capacity; contend: of each client
	Spawn      bool          `json:"spawn,omitempty"`      // rounds: run each cycle on a new goroutine
	Keys       int           `json:"keys,omitempty"`       // cycles, rounds: of each goroutine; hold: in all
	Try        bool          `json:"try,omitempty"`        // cycles: try locks that another client holds; capacity, outage: do not wait
	For        time.Duration `json:"for,omitempty"`        // cycles, rounds, hold, capacity: length; stall, outage: the longest wait
	Beside     string        `json:"beside,omitempty"`     // cycles: the system to take turns with afterwards

	Clients int    `json:"clients,omitempty"` // contend
	First   int64  `json:"first,omitempty"`   // contend: the number of the first goroutine, from 1
	Group   int64  `json:"group,omitempty"`   // contend: the number of the first group, from 1
	Per     string `json:"per,omitempty"`     // contend: a group is a goroutine, client or process
	Shared  string `json:"shared,omitempty"`  // contend: the file with the guard; if empty, the worker has its own

	HoldFor time.Duration `json:"hold_for,omitempty"` // contend: how long a slot of a semaphore is held

	Rate     float64       `json:"rate,omitempty"`     // outage: calls a second
	Deadline time.Duration `json:"deadline,omitempty"` // outage: of each call; 0 is none
}

// A link is the worker's end of the pipes to the coordinator.
type link struct {
	in  chan message
	out *json.Encoder
}

// runWorker does the job in the first message. It never returns: the process exits when its input
// ends, even in the middle of the job.
func runWorker() {
	l := &link{make(chan message), json.NewEncoder(os.Stdout)}
	go func() {
		decoder := json.NewDecoder(os.Stdin)
		for {
			var m message
			if decoder.Decode(&m) != nil {
				os.Exit(0)
			}

			l.in <- m
		}
	}()
	if err := l.work(context.Background()); err != nil {
		l.say("error", err.Error())
	}

	for range l.in { // waits for the end of the input
	}
}

func (l *link) work(ctx context.Context) error {
	var j job
	if err := l.hear(ctx, "job", &j); err != nil {
		return err
	}

	if j.Kind == "burn" {
		return burn(l)
	}

	sys, err := systemNamed(j.System)
	if err != nil {
		return err
	}

	var work func(context.Context, *link, job, system) error
	switch j.Kind {
	case "cycles":
		work = workCycles
	case "rounds":
		work = workRounds
	case "contend":
		work = workContend
	case "hold":
		work = workHold
	case "holder":
		work = workHolder
	case "waiter":
		work = workWaiter
	case "stall":
		work = workStall
	case "capacity":
		work = workCapacity
	case "outage":
		work = workOutage
	default:
		return fmt.Errorf("no job %q", j.Kind)
	}

	if err := work(ctx, l, j, sys); err != nil {
		return fmt.Errorf("%s of %s: %w", j.Kind, sys.name, err)
	}

	return nil
}

// say sends the coordinator a message. If the coordinator has ended, so does the worker's input.
func (l *link) say(kind string, data any) {
	m, err := newMessage(kind, data)
	if err != nil {
		m, _ = newMessage("error", err.Error()) // a string can be encoded
	}

	_ = l.out.Encode(m)
}

// hear waits for the coordinator's next message, which must be of that kind.
func (l *link) hear(ctx context.Context, kind string, data any) error {
	select {
	case m := <-l.in:
		return m.open(kind, data)
	case <-ctx.Done():
		return ctx.Err()
	}
}
