package main

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// This file decides when a worker makes the calls of a scene.

// serveScenes runs the scenes that the parent sends, until ctx ends.
func (w *worker) serveScenes(ctx context.Context, conn lockkeeper.Conn, logger *slog.Logger) error {
	var pulse sync.WaitGroup
	defer pulse.Wait()

	pulsing, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()

	pulse.Go(func() { w.pulse(pulsing) })
	for {
		select {
		case <-ctx.Done():
			w.checkLibrary()
			return nil
		case s := <-w.scenes:
			var err error
			if w.client, err = lockkeeper.New(conn, w.configFor(s, logger)); err != nil {
				return err
			}

			w.runScene(ctx, s)
		}
	}
}

func (w *worker) configFor(s *scene, logger *slog.Logger) lockkeeper.Config {
	cfg := lockkeeper.Config{TTL: sceneTTL, FailoverPause: s.Pause, Label: w.Name, Logger: logger}
	cfg.UnsafeFailover = s.Replicas != configSentinel
	switch s.Replicas {
	case configReplicas:
		cfg.Replicas = 1
	case configSentinel:
		dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return w.dial(ctx, new(net.Dialer), addr) }
		cfg.Sentinel = &lockkeeper.Sentinel{Name: redistest.SentinelName, Addrs: w.Redis, Dial: dial}
	}

	return cfg
}

// runScene makes the calls of all workloads, and closes the client when the last has ended.
func (w *worker) runScene(ctx context.Context, s *scene) {
	pauseUntil(ctx, s.From)
	ctx, cancel := context.WithCancel(ctx)
	seeds := rand.New(rand.NewPCG(w.Seed, uint64(s.Number)))
	var callers sync.WaitGroup
	for i := range s.Workloads {
		load := &s.Workloads[i]
		start := func(run func(*caller, context.Context), load *workload) {
			c := &caller{w: w, scene: s, load: load, rng: forkRand(seeds)}
			callers.Go(func() { run(c, ctx) })
		}
		if s.isOverloaded() {
			start((*caller).flood, load)
			continue
		}

		for range queueLength[load.Kind] {
			start((*caller).repeat, load)
		}

		if load.Kind == allKind && s.Situation == queue { // so that All has its first lock, and waits for the last
			start((*caller).repeat, &workload{Kind: mutexKind, Use: plainUse, Locks: []lockSpec{load.lastLock()}})
		}
	}

	pauseUntil(ctx, s.Until)
	cancel()
	callers.Wait()
	closing, stop := context.WithTimeout(context.Background(), closeWithin)
	defer stop()

	if err := w.client.Close(closing); err != nil {
		w.reportViolation(0, "", "Close: %v", err)
	}
}

// queueLength is how many goroutines of a worker ask for a lock, unless the scene is one of overload.
var queueLength = map[lockKind]int{mutexKind: 3, semaphoreKind: 8, readersKind: 6, allKind: 1, electionKind: 2}

// floodEvery is the time between two calls of a worker under overload. On the slow link, more calls
// for the semaphore give up during one round trip than it has slots.
var floodEvery = map[lockKind]time.Duration{
	mutexKind: 10 * time.Millisecond, semaphoreKind: 8 * time.Millisecond, readersKind: 40 * time.Millisecond,
	allKind: 25 * time.Millisecond, electionKind: 50 * time.Millisecond,
}

// flood begins calls at a fixed rate, whatever becomes of them.
func (c *caller) flood(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()

	for ; ctx.Err() == nil; pause(ctx, floodEvery[c.load.Kind]) {
		next := *c
		next.rng = forkRand(c.rng)
		calls.Go(func() { next.call(ctx) })
	}
}

// repeat makes one call after the other.
func (c *caller) repeat(ctx context.Context) {
	for pause(ctx, exponential(c.rng, 20*time.Millisecond)); ctx.Err() == nil; pause(ctx, 10*time.Millisecond) {
		c.call(ctx)
	}
}

// forkRand returns a generator for another goroutine.
func forkRand(rng *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(rng.Uint64(), 0)) }
