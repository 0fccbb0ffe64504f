package main

import "time"

// settings say how long and how often the scenarios measure.
type settings struct {
	reps int // of S1 to S4, S8, S9, S11, S13 and S14

	free       time.Duration // S1, S1try: for the system alone, and again in turns with the raw loop; S11
	throughput time.Duration // S2, S13, S14
	settle     time.Duration // S3, S4, S4w, S11w: before the measurement
	oneProcess time.Duration // S3
	processes  time.Duration // S4, S11w
	waiting    time.Duration // S4w: for each number of waiters
	waiters    []int         // S4w: numbers of waiters

	leases  int           // S5
	holdTTL time.Duration // S5
	hold    time.Duration // S5: length of the measurement
	holders []string      // S5: systems
	busy    []string      // S5busy: systems

	pairTTL   time.Duration // S6, S7
	crashes   int           // S6: for Lockkeeper
	crashesOf int           // S6: for each other system; S6keys: for every system
	atOnce    int           // S6: pairs of processes at a time
	otherKeys int           // S6keys
	patience  time.Duration // S6: how long a waiter may take after the crash
	pauses    int           // S7: pairs, all at once

	stall      time.Duration // S8
	stuckAfter time.Duration // S8

	slotsSettle time.Duration // S9: before the measurement, until each client has had its first turn
	slotsBusy   time.Duration // S9: a multiple of 3 s, because each waiting client of Lockkeeper pings that often

	outages       []outage      // S12
	ownRate       bool          // S12: each system gets half of its own capacity, and not of that of the slowest
	capacity      time.Duration // S12: how long a healthy client is measured
	healthy       time.Duration // S12: before the outage
	silence       time.Duration // S12
	downtime      time.Duration // S12: of a restart
	recoverWithin time.Duration // S12: the longest wait for a recovery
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
