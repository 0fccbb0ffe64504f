package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A path is how a worker reaches Redis and the database. SQLite is always local.
type path string

const (
	loopback path = ""
	proxied  path = "proxies"
	away     path = "2ms"
)

// distance is the time that the proxies add to a round trip.
const distance = 2 * time.Millisecond

// A trial is the work of one worker.
type trial struct {
	buffer
	db   target
	do   string   // "" is doFlush
	on   *servers // nil is the one server
	path path

	program string // the worker's executable; "" is this one

	usesPlainPool bool // the worker uses sql.Open and flush.Open instead of the binary's settings

	// start says in which state the worker waits for its entries. With cold, they are in Redis before it starts.
	start startState
	// ready runs when the worker waits for the clock to start. Unless the start is cold, it fills Redis.
	ready func(*rig.Child, *network) error
	// done runs when the clock has stopped, while a flush goes on.
	done func(cell) error
}

func (t trial) name() string {
	var name strings.Builder
	name.WriteString(fmt.Sprint(t.db, " ", t.Layout, " ", t.Entries, " ", t.do, " ", t.on.name, " ", t.path, " ", t.start, " ", t.Change))
	for _, flag := range []struct {
		word  string
		isSet bool
	}{
		{"following", t.Follows}, {"changed", t.Edition > 0},
		{"sql", t.UsesSQL}, {"trigger", t.HasTrigger}, {"orphans", t.HasOrphans}, {"baseline", t.program != ""},
		{"plain", t.usesPlainPool}, {"recheck", t.Recheck > 0},
	} {
		if flag.isSet {
			name.WriteString(" " + flag.word)
		}
	}

	return strings.Join(strings.Fields(strings.ToLower(name.String())), "-")
}

// A cell is one measurement.
type cell struct {
	result
	trips                    trips
	redis, database, proxies time.Duration // CPU
}

func (c cell) perSecond() float64 { return float64(c.Rows) / c.Took.Seconds() }

// steadyRate returns the rows per second after the first batch, or of that batch if it was the only one.
func (c cell) steadyRate() float64 {
	if c.First.Rows >= c.Rows {
		return c.perSecond()
	}

	return float64(c.Rows-c.First.Rows) / (c.Took - c.First.Took).Seconds()
}

func (c cell) totalCPU() time.Duration { return c.CPU + c.redis + c.database }

func (c cell) peakMiB() float64 { return float64(c.Peak) / (1 << 20) }

func (c cell) perRow(d time.Duration) float64 {
	return float64(d.Nanoseconds()) / 1000 / float64(c.Rows)
}

// inTurns measures each trial once in a round, and returns the cells of each. Every second round goes backwards.
func (b *bench) inTurns(ctx context.Context, trials ...trial) ([]cells, error) {
	all := make([]cells, len(trials))
	for round := range b.rounds {
		for i := range trials {
			if round%2 == 1 {
				i = len(trials) - 1 - i
			}

			c, err := b.measure(ctx, trials[i])
			if err != nil {
				return nil, err
			}

			all[i] = append(all[i], c)
		}
	}

	return all, nil
}

// measure fills Redis and the tables, runs one worker, and checks its work. A later edition finds the rows of the first.
func (b *bench) measure(ctx context.Context, t trial) (cell, error) {
	t.on = cmp.Or(t.on, b.one)
	t.do = cmp.Or(t.do, doFlush)
	began := time.Now()
	if err := b.prepare(ctx, t); err != nil {
		return cell{}, fmt.Errorf("%s: %w", t.name(), err)
	}

	c, err := b.runWorker(ctx, t)
	if err == nil {
		err = errors.Join(t.checkWritten(ctx, t.db.pool), t.checkEmptied(ctx, t.on))
	}

	if err != nil {
		return c, fmt.Errorf("%s: %w", t.name(), err)
	}

	b.say("%s: %s/s in %.2f s; %.1f s with filling and checking", t.name(), rig.Thousands(c.perSecond()), c.Took.Seconds(), time.Since(began).Seconds())
	return c, nil
}

// prepare fills Redis while it makes the tables.
func (b *bench) prepare(ctx context.Context, t trial) error {
	created := make(chan error, 1)
	var err error
	if t.Edition == 0 {
		go func() { created <- t.createTables(ctx, t.db) }()
		err = errors.Join(t.on.do(ctx, "FLUSHALL"), t.on.notify(ctx, t.Layout == followed || t.Follows))
	} else {
		created <- t.db.settle(ctx)
	}

	if err == nil && t.Others > 0 && t.Follows { // a worker that follows has seen them before
		err = t.addOthers(ctx, t.on)
	}

	if err == nil && (t.start == cold || t.Layout == leaderboard) && t.do != doBulk {
		err = t.fill(ctx, t.on)
	}

	return errors.Join(err, <-created)
}

// orderFor returns the order of a trial, and starts the proxies that it names.
func (b *bench) orderFor(t trial, n *network) (o order, err error) {
	o = order{Do: t.do, Kind: t.db.Kind, URL: t.db.URL, Redis: t.on.addrs, Buffer: t.buffer, Batch: b.batch, Start: t.start}
	o.UsesPlainPool = t.usesPlainPool
	if b.profile != "" {
		o.Profile = filepath.Join(b.profile, t.name()+".prof")
	}

	if t.path == loopback {
		return o, nil
	}

	o.Proxies = make(map[string]string)
	for _, addr := range o.Redis {
		if o.Proxies[addr], err = n.add(addr, false); err != nil {
			return o, err
		}
	}

	if t.db.Server == nil {
		return o, nil
	}

	addr, err := n.add(t.db.Server.Addr(), true)
	o.URL = strings.Replace(o.URL, t.db.Server.Addr(), addr, 1)
	return o, err
}

// runWorker starts a worker, measures its work and waits for its end.
func (b *bench) runWorker(ctx context.Context, t trial) (cell, error) {
	t.on = cmp.Or(t.on, b.one)
	t.do = cmp.Or(t.do, doFlush)
	n := newNetwork(map[path]time.Duration{away: distance}[t.path])
	defer n.close()

	o, err := b.orderFor(t, n)
	if err != nil {
		return cell{}, err
	}

	child, err := rig.StartProgram(t.program, asWorker, os.Stderr)
	if err != nil {
		return cell{}, err
	}
	defer child.Kill()

	child.Tell(o)
	var ready any
	if err := child.Hear(&ready); err != nil {
		return cell{}, err
	}

	if ready != "ready" {
		return cell{}, fmt.Errorf("the worker said %v instead of ready", ready)
	}

	if t.ready != nil {
		if err := t.ready(child, n); err != nil {
			return cell{}, err
		}
	}

	c, err := b.timeWorker(ctx, t, child, n)
	if err == nil && t.done != nil {
		err = t.done(c)
	}

	if err != nil {
		return c, err
	}

	if t.do == doFlush && c.Peak > b.highest.Peak {
		b.highest = c
		b.highestName = t.name()
	}

	child.End()
	<-child.Exited()
	return c, nil
}

// timeWorker lets a worker begin, and returns its result with what the servers have done meanwhile.
func (b *bench) timeWorker(ctx context.Context, t trial, child *rig.Child, n *network) (c cell, err error) {
	redisBefore, err := t.on.cpu(ctx)
	if err != nil {
		return c, err
	}

	databaseBefore := t.db.CPU()
	began := time.Now()
	ownBefore, busyBefore := rig.OwnCPU(), rig.Busy()
	child.Tell("go")
	child.Resume() // ready may have stopped it
	if err := child.Hear(&c.result); err != nil {
		return c, err
	}

	if c.Error != "" {
		return c, errors.New(c.Error)
	}

	c.trips = n.takeTrips()
	c.proxies = rig.OwnCPU() - ownBefore
	busy := rig.Busy() - busyBefore
	period := time.Since(began) // a worker that was already running reports a shorter time
	redisAfter, err := t.on.cpu(ctx)
	c.redis = redisAfter - redisBefore
	c.database = t.db.CPU() - databaseBefore
	b.others = append(b.others, rig.PercentOfCores(busy-c.totalCPU()-c.proxies, period))
	return c, err
}
