package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
)

// A fleet has the workers, and keeps account of their events.
type fleet struct {
	rig.Fleet
	redis   access // without proxies
	takes   bool   // the job has takeMappings
	follows bool   // the job has followMappings
	db      *database.Database
	plant   string
	edit    edit // for the workers that start next
	slots   []*slot
	workers []*rig.Worker // all that were started

	mu      sync.Mutex
	changed chan struct{} // closed and replaced after each change of a field below
	active  *slot         // the worker with the latest claim
	epoch   int64         // of that claim
	ended   bool          // the term of that claim is over
	heard   heard
}

// heard counts the workers' events.
type heard struct {
	terms, batches, refusedDB, refusedAck, freezes, lostCommits int
	stats                                                       flush.Stats
}

// A slot is the place of one worker.
type slot struct {
	*rig.Slot
	db     *redistest.Proxy // nil for SQLite
	access access           // through the proxy
	url    string
	deaf   bool
	said   chan string
}

// start starts the workers.
func (f *fleet) start(workers int) error {
	f.changed = make(chan struct{})
	for range workers {
		s := &slot{Slot: f.AddSlot(), access: f.redis, url: f.db.URL}
		s.access.Proxies = s.Routes
		for _, addr := range f.redis.Servers {
			s.AddRoute(addr, addr)
		}

		if f.db.Server != nil {
			s.db = s.AddProxy(f.db.Server.Addr())
			s.url = strings.Replace(f.db.URL, f.db.Server.Addr(), s.db.Addr(), 1)
		}

		f.slots = append(f.slots, s)
		if err := f.fill(s, false); err != nil {
			return err
		}
	}

	return nil
}

// fill starts a process in a slot.
func (f *fleet) fill(s *slot, deaf bool) error {
	deaf = deaf && !f.follows // a deaf worker makes its own passes, and does not follow
	said := make(chan string, 64)
	f.mu.Lock() // hear reads s.Worker
	err := s.StartWorker()
	child := s.Worker
	s.deaf = deaf
	s.said = said
	f.mu.Unlock()
	if err != nil {
		return err
	}

	f.workers = append(f.workers, child)
	child.Tell(assignment{Name: child.Name, Redis: s.access, Takes: f.takes, Follows: f.follows, Kind: f.db.Kind, URL: s.url, Deaf: deaf, Plant: f.plant, Edit: f.edit})
	go func() { // ends with the child
		for line := range child.Heard {
			var e event
			if json.Unmarshal(line, &e) == nil { // the last line of a killed worker may be incomplete
				f.hear(s, child, e)
			}

			select {
			case said <- e.Kind:
			default: // full: only says and freezeOne read it
			}
		}

		f.hear(s, child, event{Kind: ended})
	}()
	return nil
}

// hear records an event of a worker.
func (f *fleet) hear(s *slot, child *rig.Worker, e event) {
	f.mu.Lock()
	defer f.mu.Unlock()

	switch e.Kind {
	case began:
		f.heard.terms++
		f.active, f.epoch, f.ended = s, e.Epoch, false
	case wrote, wroteFirst:
		f.heard.batches++
		f.heard.stats.Add(e.Stats)
	case refusedDB:
		f.heard.refusedDB++
	case refusedAck:
		f.heard.refusedAck++
	case lostCommit:
		f.heard.lostCommits++
	case freezing:
		f.heard.freezes++
	case ended:
		if f.active == s && s.Worker == child && (e.Epoch == 0 || e.Epoch == f.epoch) {
			f.ended = true
		}
	}

	close(f.changed)
	f.changed = make(chan struct{})
}

// current returns the active worker and its epoch, or nil.
func (f *fleet) current() (*slot, int64, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()

	if f.ended {
		return nil, f.epoch, f.changed
	}

	return f.active, f.epoch, f.changed
}

func (f *fleet) counts() heard {
	f.mu.Lock()
	defer f.mu.Unlock()

	return f.heard
}

// awaitHeard waits until the counts meet a condition, and returns false if that takes too long.
func (f *fleet) awaitHeard(ctx context.Context, within time.Duration, isMet func(heard) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	for {
		_, _, changed := f.current()
		if isMet(f.counts()) {
			return true
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// awaitTaken waits until a worker has written more taken entries.
func (f *fleet) awaitTaken(ctx context.Context, within time.Duration) {
	before := f.counts().stats.Taken
	f.awaitHeard(ctx, within, func(h heard) bool { return h.stats.Taken > before })
}

// refusedBoth reports whether the database and Redis have each refused a stale worker.
func (f *fleet) refusedBoth() bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	return f.heard.refusedDB > 0 && f.heard.refusedAck > 0
}

// await waits for an active worker with an epoch above after. It returns nil if that takes too long.
func (f *fleet) await(ctx context.Context, after int64, within time.Duration) (*slot, int64) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	for {
		s, epoch, changed := f.current()
		if s != nil && epoch > after {
			return s, epoch
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return nil, 0
		}
	}
}

// says waits for an event of one of the kinds, and returns its kind, or "" if that takes too long.
func (s *slot) says(ctx context.Context, within time.Duration, kinds ...string) string {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()

	for {
		select {
		case kind := <-s.said:
			if slices.Contains(kinds, kind) {
				return kind
			}
		case <-ctx.Done():
			return ""
		}
	}
}

// replace kills the process in a slot, and starts another.
func (f *fleet) replace(s *slot, deaf bool) error {
	s.Worker.Kill()
	return f.fill(s, deaf)
}

// heal takes back what the workers were told to do, and ends all other faults.
func (f *fleet) heal() {
	for _, s := range f.slots {
		s.Worker.Tell(neverMind)
	}

	f.Heal()
}

// endWithin is how long a worker may take to end.
const endWithin = 20 * time.Second

// endWorkers makes all workers end, and returns those that were too late.
func (f *fleet) endWorkers() (wrong []string) {
	for _, s := range f.slots {
		s.Worker.End()
	}

	for _, s := range f.slots {
		if !s.Worker.AwaitExit(endWithin) {
			wrong = append(wrong, fmt.Sprintf("worker %d did not end within %s", s.Index+1, endWithin))
		}
	}

	return wrong
}

// end ends the workers and the proxies. It returns the workers that were too late, and the crashes in all logs.
func (f *fleet) end() []string {
	wrong := f.endWorkers()
	f.Destroy()
	for _, worker := range f.workers {
		text, err := os.ReadFile(worker.Log)
		if err != nil {
			wrong = append(wrong, err.Error())
		}

		if crash := worker.DescribeCrash(text, "flushchaos: worker:"); crash != "" {
			wrong = append(wrong, crash)
		}
	}

	return wrong
}
