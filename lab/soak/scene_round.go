package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// This file has the parent's part of a round of scenes.

// runScenes leads the workers through the scenes, and ends them.
func (r *round) runScenes(ctx context.Context) error {
	only, err := regexp.Compile(r.Only)
	if err != nil {
		return err
	}

	scenes := slices.DeleteFunc(drawScenes(r.Topology, r.Seed), func(s *scene) bool { return !only.MatchString(s.title()) })
	if len(scenes) == 0 {
		return fmt.Errorf("-only %q matches no scene of -topology %s", r.Only, r.Topology)
	}

	if err := errors.Join(r.group.preventFailovers(), r.awaitPause(ctx, scenes...)); err != nil {
		return err
	}

	for _, s := range scenes {
		if err := r.runScene(ctx, s); err != nil {
			return fmt.Errorf("scene %d (%s): %w", s.Number, s.title(), err)
		}
	}

	r.stop(ctx)
	return r.checkTTLs(ctx)
}

func (r *round) runScene(ctx context.Context, s *scene) error {
	if err := r.awaitPause(ctx, s); err != nil { // a slot that has moved may have begun another
		return err
	}

	s.From = monotonic() + int64(100*time.Millisecond)
	s.Until = s.From + int64(sceneLasts)
	r.journal.write(event{What: sceneBegins, At: s.From, Scene: s})
	for _, slot := range r.fleet.slots {
		if s.Situation == slowOverload {
			slot.Redis.Delay(linkDelay)
		}

		slot.Worker.Tell(s)
	}

	defer r.fleet.Heal()

	end := s.Until + int64(sceneDrain)
	var watch sync.WaitGroup
	watch.Go(func() { r.watchServers(ctx, s, end) })
	defer watch.Wait()

	if s.Situation != replicasHang && s.Situation != slotMoves {
		r.journal.write(event{What: quiet, At: s.From, Until: s.Until})
		return ctx.Err()
	}

	r.journal.write(event{What: quiet, At: s.From, Until: s.faultAt()})
	pauseUntil(ctx, s.faultAt())
	err := r.group.tb.Try(func() {
		if s.Situation == replicasHang {
			r.group.hangReplicas(ctx)
		} else {
			r.group.moveSlot(ctx, s)
		}
	})
	r.journal.write(event{What: fault, At: s.faultAt(), Until: monotonic(), Kind: string(s.Situation)})
	return errors.Join(err, ctx.Err())
}

// awaitPause sits out the Config.FailoverPause that the first lock on a server has to wait for.
func (r *round) awaitPause(ctx context.Context, scenes ...*scene) error {
	var names []string
	for _, s := range scenes {
		if s.Pause > 0 {
			names = append(names, s.hashTags()...)
		}
	}

	if len(names) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	direct := assignment{Adapter: onGoRedis, Topology: r.Topology, Redis: r.group.first, Routes: make(map[string]string)}
	for _, route := range r.group.known {
		direct.Routes[route.known] = route.real
	}

	link, err := connect(ctx, &direct)
	if err != nil {
		return err
	}
	defer link.close()

	client, err := lockkeeper.New(link.conn, lockkeeper.Config{TTL: scenePause, FailoverPause: scenePause, UnsafeFailover: true})
	if err != nil {
		return err
	}

	var calls sync.WaitGroup
	errs := make([]error, len(names))
	for i, tag := range names {
		calls.Go(func() { _, errs[i] = client.Mutex(tag + "first").Acquire(ctx) })
	}

	calls.Wait()
	return errors.Join(errors.Join(errs...), client.Close(ctx))
}

// watchServers notes when a server or a Sentinel is slow to answer, or when this process, which has
// the proxies, gets no processor. It leaves out replicas that the scene stops.
func (r *round) watchServers(ctx context.Context, s *scene, until int64) {
	var conns []*redistest.Conn
	for _, route := range r.group.known {
		isStopped := func(replica *redistest.Server) bool {
			return s.Situation == replicasHang && replica.Addr() == route.real
		}
		if !slices.ContainsFunc(r.group.replicas(), isStopped) {
			conn := redistest.NewConn(route.real)
			defer conn.Close()

			conns = append(conns, conn)
		}
	}

	for last := monotonic(); last < until && ctx.Err() == nil; {
		pause(ctx, pulseEvery)
		var err error
		for _, conn := range conns {
			_, failure := conn.Do(ctx, "PING")
			err = errors.Join(err, failure)
		}

		now := monotonic()
		if err != nil || now-last > int64(pulseEvery+pulseLate) {
			r.journal.write(event{At: last, What: stall, Text: "answer from the servers", N: now - last})
		}

		last = now
	}
}

// preventFailovers keeps the servers from taking a busy machine for a failure.
func (g *group) preventFailovers() error {
	const minute = "60000"
	return g.tb.Try(func() {
		for _, s := range g.servers {
			s.Do(&g.tb, "CONFIG", "SET", "cluster-node-timeout", minute)
		}

		for _, sentinel := range g.sentinels {
			sentinel.Do(&g.tb, "SENTINEL", "SET", redistest.SentinelName, "down-after-milliseconds", minute)
		}

		g.heal() // one may have begun already
		if err := g.look(); err != nil {
			g.tb.Fatal(err)
		}
	})
}

func (g *group) replicas() []*redistest.Server {
	return slices.DeleteFunc(slices.Clone(g.servers), func(s *redistest.Server) bool { return slices.Contains(*g.primaries.Load(), s) })
}

// hangReplicas stops all replicas for a while.
func (g *group) hangReplicas(ctx context.Context) {
	for _, replica := range g.replicas() {
		replica.Pause()
		defer replica.Resume()
	}

	pause(ctx, hangLasts)
}

// moveSlot moves the slot of a scene to another primary, and stands still in the middle for longer than the TTL.
func (g *group) moveSlot(ctx context.Context, s *scene) {
	cluster, key := redistest.ClusterOf(&g.tb, g.servers), s.hashTags()[0]
	primaries := *g.primaries.Load()
	to := primaries[(slices.Index(primaries, cluster.Primary(key))+1)%len(primaries)]
	movesFirst := func(key string) bool { return strings.Contains(key, ":lk-") != s.LocksMoveFirst }
	cluster.MoveSlotInTwoSteps(key, to, movesFirst, func() { pause(ctx, moveLasts) })
}

// pauseUntil sleeps until a time on the common clock, but not beyond the end of ctx.
func pauseUntil(ctx context.Context, at int64) { pause(ctx, time.Duration(at-monotonic())) }
