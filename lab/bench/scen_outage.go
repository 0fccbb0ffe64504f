package main

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// outageSystems have a client that the application can share.
var outageSystems = []string{"redislock", "redsync", "rueidislock-patient", "lockkeeper-rueidis", "lockkeeper-goredis"}

// An outage is one variant of S12.
type outage struct {
	try       bool
	deadline  time.Duration // of each call; 0 is none
	roundTrip time.Duration // that a proxy adds
	restarts  bool          // Redis is killed and starts empty; otherwise it is silent
}

func allOutages() (all []outage) {
	for _, restarts := range []bool{false, true} {
		for _, roundTrip := range []time.Duration{0, 20 * time.Millisecond} {
			for _, try := range []bool{true, false} {
				all = append(all, outage{try, time.Second, roundTrip, restarts}, outage{try, 0, roundTrip, restarts})
			}
		}
	}

	return all
}

func (o outage) describe(s settings) (name, title string) {
	pick := func(isFirst bool, first, second string) string {
		if isFirst {
			return first
		}

		return second
	}
	name = fmt.Sprintf("S12-%s-%s-%s-%s", pick(o.restarts, "restart", "silence"), pick(o.roundTrip > 0, "far", "near"),
		pick(o.try, "try", "do"), pick(o.deadline > 0, "deadline", "none"))
	title = fmt.Sprintf("an outage under load: %s, %s, %s %s",
		pick(o.restarts, fmt.Sprint("Redis restarts after ", s.downtime), fmt.Sprint("Redis is silent for ", s.silence)),
		pick(o.roundTrip > 0, fmt.Sprint(o.roundTrip, " away"), "on loopback"),
		pick(o.try, "Try", "Do"), pick(o.deadline > 0, fmt.Sprint("with a deadline of ", o.deadline), "without a deadline"))
	return name, title
}

func outageScenarios(s settings) (all []scenario) {
	rates := make(map[time.Duration]float64) // by round trip
	for _, o := range s.outages {
		name, title := o.describe(s)
		all = append(all, scenario{
			name: name, title: title, reps: 1, main: "recovery", systems: outageSystems,
			capable: func(sys system) bool { return sys.isShared },
			columns: []column{
				{"recovery", "s until 99 % work", 1}, {"catch up", "s until all earlier calls end", 1}, {"commands", "own commands failed since", 0},
				{"healthy", "connections before", 0}, {"connections", "peak", 0}, {"goroutines", "goroutines", 0}, {"heap", "heap MiB", 1},
				{"rate", "calls/s", 0},
			},
			cell: func(ctx context.Context, b *bench, sys system) (_ sample, err error) {
				if rates[o.roundTrip] == 0 {
					rates[o.roundTrip], err = b.commonRate(ctx, o.roundTrip, s, sys)
				}

				if err != nil {
					return sample{}, err
				}

				rate := rates[o.roundTrip]
				if s.ownRate {
					delete(rates, o.roundTrip)
				}

				return b.outage(ctx, sys, o, rate, s)
			},
		})
	}

	return all
}

// commonRate returns half of what the slowest system can do, so that all have the same callers to keep. With
// settings.ownRate, it returns half of what this system can do.
func (b *bench) commonRate(ctx context.Context, roundTrip time.Duration, s settings, own system) (float64, error) {
	names := outageSystems
	if s.ownRate {
		names = []string{own.name}
	}

	slowest := math.Inf(1)
	for _, name := range names {
		few, errOfFew := b.capacity(ctx, name, 64, roundTrip, s)
		many, errOfMany := b.capacity(ctx, name, 512, roundTrip, s)
		if err := cmp.Or(errOfFew, errOfMany); err != nil {
			return 0, err
		}

		slowest = min(slowest, max(few, many))
	}

	return max(1, math.Round(slowest/2)), nil
}

// capacity returns how many locks a healthy client takes and releases in a second with so many goroutines.
func (b *bench) capacity(ctx context.Context, system string, goroutines int, roundTrip time.Duration, s settings) (rate float64, err error) {
	err = b.withServerAt(ctx, roundTrip, func(_ *server, addr string) error {
		j := job{Kind: "capacity", System: system, Addr: addr, TTL: lockTTL, Name: "bench", Try: true, Goroutines: goroutines, For: s.capacity}
		return b.withWorkers(ctx, []job{j}, func(workers []*process) error {
			ctx, cancel := context.WithTimeout(ctx, setUpWithin)
			defer cancel()

			return workers[0].receive(ctx, "result", &rate)
		})
	})
	return rate, err
}

// withServerAt is withServer with an address that is a round trip away.
func (b *bench) withServerAt(ctx context.Context, roundTrip time.Duration, f func(s *server, addr string) error) error {
	return b.withServer(ctx, func(s *server) error {
		if roundTrip == 0 {
			return f(s, s.addr)
		}

		tb := new(rig.StandaloneTB)
		defer tb.End()

		var proxy *redistest.Proxy
		if err := tb.Try(func() { proxy = redistest.NewProxy(tb, s.Addr()) }); err != nil {
			return err
		}

		proxy.Delay(roundTrip / 2)
		return f(s, proxy.Addr())
	})
}

// outage makes Redis fail under load.
func (b *bench) outage(ctx context.Context, sys system, o outage, rate float64, set settings) (sample, error) {
	got := newSample()
	err := b.withServerAt(ctx, o.roundTrip, func(s *server, addr string) error {
		j := job{
			Kind: "outage", System: sys.name, Addr: addr, TTL: lockTTL, Name: "bench",
			Try: o.try, Deadline: o.deadline, Rate: rate, For: set.recoverWithin,
		}
		return b.withWorkers(ctx, []job{j}, func(workers []*process) error {
			ctx, cancel := context.WithTimeout(ctx, set.healthy+set.silence+set.recoverWithin+setUpWithin)
			defer cancel()

			time.Sleep(set.healthy)
			if err := o.strike(s, workers[0], set); err != nil {
				return err
			}

			var r outageResult
			if err := workers[0].receive(ctx, "result", &r); err != nil {
				return err
			}

			got.setOutage(r, rate, set)
			return nil
		})
	})
	return got, err
}

// strike makes Redis fail and return, and tells the worker when.
func (o outage) strike(s *server, worker *process, set settings) error {
	if err := worker.send("fails", time.Now()); err != nil {
		return err
	}

	if o.restarts {
		s.Kill()
		time.Sleep(set.downtime)
		if err := s.Start(); err != nil {
			return err
		}
	} else {
		s.Stop()
		time.Sleep(set.silence)
		s.Resume()
	}

	return worker.send("back", time.Now())
}

func (s *sample) setOutage(r outageResult, rate float64, set settings) {
	if !r.HasRecovered {
		s.note(fmt.Sprintf("it had not recovered or caught up after %s, so its times are lower bounds", set.recoverWithin))
	}

	s.set("recovery", r.Recovery.Seconds())
	s.set("catch up", r.CatchUp.Seconds())
	s.set("commands", float64(r.FailedCommands))
	s.set("healthy", float64(r.Healthy.Connections))
	s.set("connections", float64(r.Peak.Connections))
	s.set("goroutines", float64(r.Peak.Goroutines))
	s.set("heap", float64(r.Peak.Heap)/(1<<20))
	s.set("rate", rate)
}
