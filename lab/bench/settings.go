package main

import "time"

// settings holds the sizes, durations and repetitions of the scenarios.
type settings struct {
	// Shared by several scenarios.
	reps    int           // repetitions; S4w, S5 to S7 and S12 always run once
	settle  time.Duration // warm-up of S3, S4, S4w and S11w
	pairTTL time.Duration // lock TTL in S6 and S7

	// S1: an uncontended lock. S1try: Try on a held lock. S11: an uncontended multi-lock.
	free time.Duration // measurement time for the system alone, and again alternating with the raw loop

	// S2: concurrent uncontended locks. S13: behind Sentinel. S14: on Redis Cluster.
	throughput time.Duration // measurement time

	// S3: one lock, many goroutines of one process.
	oneProcess time.Duration // measurement time

	// S4: one lock, several processes. S11w: a contended multi-lock.
	processes time.Duration // measurement time

	// S4w: one lock, many waiting clients.
	waiting time.Duration // measurement time for each number of waiters
	waiters []int         // numbers of waiters

	// S5: holding many locks. S5busy: on a busy machine.
	leases  int
	holdTTL time.Duration
	hold    time.Duration // measurement time
	holders []string      // systems in S5
	busy    []string      // systems in S5busy

	// S6: the holder is killed. S6keys: with many other Redis keys.
	crashes   int           // for Lockkeeper in S6
	crashesOf int           // for each other system in S6, and for every system in S6keys
	atOnce    int           // concurrent pairs of holder and waiter
	otherKeys int           // in S6keys
	patience  time.Duration // how long a waiter may take after the crash

	// S7: the holder is suspended and resumed.
	pauses int // pairs of holder and waiter, all concurrent

	// S8: Redis is paused while a client acquires a free lock.
	stall      time.Duration // length of the pause
	stuckAfter time.Duration // when a call counts as stuck

	// S9: a contended semaphore.
	slotsSettle time.Duration // warm-up, until each client has had its first turn
	slotsBusy   time.Duration // measurement time; a multiple of 3 s, the ping interval of a waiting Lockkeeper client

	// S12: an outage under load.
	outages       []outage
	ownRate       bool          // load each system at half of its own capacity, instead of half of the slowest one's
	capacity      time.Duration // how long a healthy client is measured
	healthy       time.Duration // time before the outage
	silence       time.Duration // how long Redis is unresponsive
	downtime      time.Duration // how long Redis is down during a restart
	recoverWithin time.Duration // the longest wait for a recovery
}

// lockTTL is the TTL of locks that are held only briefly, so none of them expires.
const lockTTL = 10 * time.Second

func defaultSettings() settings {
	return settings{
		reps: 3,
		free: 400 * time.Millisecond, throughput: 600 * time.Millisecond,
		settle: 200 * time.Millisecond, oneProcess: time.Second, processes: 1300 * time.Millisecond,
		waiting: 700 * time.Millisecond, waiters: []int{8, 50, 200},
		leases: 10_000, holdTTL: 10 * time.Second, hold: 30 * time.Second,
		holders: []string{"redsync", "redislock", "rueidislock-tuned", "lockkeeper-rueidis", "lockkeeper-goredis"},
		busy:    []string{"rueidislock-tuned", "lockkeeper-rueidis"},
		pairTTL: 3 * time.Second, crashes: 20, crashesOf: 5, atOnce: 10, otherKeys: 10_000,
		patience: 9 * time.Second, pauses: 3,
		stall: 60 * time.Millisecond, stuckAfter: 5 * time.Second,
		slotsSettle: 400 * time.Millisecond, slotsBusy: 3 * time.Second,
		outages: allOutages(), capacity: time.Second, healthy: 2 * time.Second,
		silence: 10 * time.Second, downtime: 2 * time.Second, recoverWithin: 15 * time.Second,
	}
}

// quickSettings give a first impression: one repetition, with shorter measurements.
func quickSettings() settings {
	s := defaultSettings()
	s.reps = 1
	s.free, s.throughput, s.oneProcess = 250*time.Millisecond, 300*time.Millisecond, 400*time.Millisecond
	s.processes, s.waiting = 700*time.Millisecond, 300*time.Millisecond
	s.hold = 7 * time.Second // two renewals
	s.holders, s.busy = []string{"redislock", "rueidislock-tuned", "lockkeeper-rueidis"}, []string{"lockkeeper-rueidis"}
	s.pairTTL, s.crashes, s.crashesOf, s.patience = time.Second, 10, 5, 4*time.Second
	s.pauses, s.stuckAfter = 2, 2*time.Second
	s.outages, s.silence, s.recoverWithin = s.outages[:1], 3*time.Second, 5*time.Second
	return s
}
