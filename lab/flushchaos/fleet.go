package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/lab/rig/database"
)

// A fleet has the workers, and keeps account of their events.
type fleet struct {
	dir     string
	redis   access // without proxies
	takes   bool   // the job has takeMappings
	follows bool   // the job has followMappings
	db      *database.Database
	plant   string
	edit    edit // for the workers that start next
	slots   []*slot
	host    rig.Host
	logs    []string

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

// A slot is the place of one worker. Its process is replaced after each kill, its proxies stay.
type slot struct {
	index   int
	started int
	redis   *redistest.Proxy
	db      *redistest.Proxy // nil for SQLite
	access  access           // through the proxy
	url     string
	child   *rig.Child
	deaf    bool
	said    chan string
}

// start starts the workers.
func (f *fleet) start(workers int) error {
	f.changed = make(chan struct{})
	for i := range workers {
		s := &slot{index: i, redis: redistest.NewProxy(&f.host, f.redis.Servers[0]), access: f.redis, url: f.db.URL}
		s.access.Proxies = make(map[string]string)
		for _, addr := range f.redis.Servers {
			s.access.Proxies[addr] = s.redis.Add(&f.host, addr)
		}
		if f.db.Server != nil {
			s.db = redistest.NewProxy(&f.host, f.db.Server.Addr())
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
	s.started++
	name := fmt.Sprintf("worker-%d.%d", s.index+1, s.started)
	path := filepath.Join(f.dir, name+".log")
	log, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // the child has its own file descriptor
	f.logs = append(f.logs, path)
	child, err := rig.StartChild(asWorker, log)
	if err != nil {
		return err
	}
	said := make(chan string, 64)
	f.mu.Lock()
	s.child, s.deaf, s.said = child, deaf, said
	f.mu.Unlock()
	child.Tell(assignment{Name: name, Redis: s.access, Takes: f.takes, Follows: f.follows, Kind: f.db.Kind, URL: s.url, Deaf: deaf, Plant: f.plant, Edit: f.edit})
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
func (f *fleet) hear(s *slot, child *rig.Child, e event) {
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
		if f.active == s && s.child == child && (e.Epoch == 0 || e.Epoch == f.epoch) {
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
	s.child.Kill()
	return f.fill(s, deaf)
}

// heal ends all faults of connections, and resumes all workers.
func (f *fleet) heal() {
	for _, s := range f.slots {
		s.redis.Delay(0)
		s.redis.Heal()
		if s.db != nil {
			s.db.Delay(0)
			s.db.Heal()
		}
		s.child.Tell(neverMind)
		s.child.Resume()
	}
}

// endWithin is how long a worker may take to end.
const endWithin = 20 * time.Second

// endWorkers makes all workers end, and returns those that were too late.
func (f *fleet) endWorkers() (wrong []string) {
	for _, s := range f.slots {
		s.child.End()
	}
	for _, s := range f.slots {
		select {
		case <-s.child.Exited():
		case <-time.After(endWithin):
			wrong = append(wrong, fmt.Sprintf("worker %d did not end within %s", s.index+1, endWithin))
		}
	}
	return wrong
}

// end ends the workers and the proxies. It returns the workers that were too late, and the crashes in all logs.
func (f *fleet) end() []string {
	wrong := f.endWorkers()
	f.destroy()
	for _, path := range f.logs {
		text, err := os.ReadFile(path)
		if err != nil {
			wrong = append(wrong, err.Error())
		}
		for _, sign := range []string{"DATA RACE", "panic:", "fatal error:", "flushchaos: worker:"} {
			if _, after, found := strings.Cut(string(text), sign); found {
				wrong = append(wrong, fmt.Sprintf("%s has a %s%.1500s", path, sign, after))
				break
			}
		}
	}
	return wrong
}

// destroy kills all workers and closes the proxies.
func (f *fleet) destroy() {
	for _, s := range f.slots {
		if s.child != nil {
			s.child.Kill()
		}
	}
	f.host.End()
}
