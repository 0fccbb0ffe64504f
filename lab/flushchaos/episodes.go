package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

// An episode is a disturbance that begins and ends with quiet writers. Afterwards the status has to become OK, and
// all rows have to be right.
type episode struct {
	name string
	play func(r *run, ctx context.Context) error
}

var episodes = []episode{
	{"likes", (*run).likeAndUnlike},
	{"emptied-prefer-database", func(r *run, ctx context.Context) error { return r.emptyAndLoad(ctx, flush.PreferDatabase) }},
	{"emptied-prefer-redis", func(r *run, ctx context.Context) error { return r.emptyAndLoad(ctx, flush.PreferRedis) }},
	{"emptied-accept", (*run).emptyAndAccept},
	{"snapshot", (*run).restartFromSnapshot},
	{"copy", (*run).runWorkerOnCopy},
	{"edit-meaning", (*run).changeMeaning},
	editEpisode(wrongTable), editEpisode(otherPattern), editEpisode(otherOrder), editEpisode(removedMapping),
	{"idle", (*run).changeWhileIdle},
}

// writeSpan is how long the writers write in one step of an episode. It is longer than the pause between two scans.
const writeSpan = scanEvery * 3 / 2

// playEpisodes plays the chosen episodes, until one of them has a violation.
func (r *run) playEpisodes(ctx context.Context) error {
	for _, e := range episodes {
		if r.episodes == nil || !r.episodes.MatchString(e.name) {
			continue
		}

		r.say("episode %s", e.name)
		r.faults["episode "+e.name]++
		err := e.play(r, ctx)
		if err == nil {
			err = r.checkRowsWhenOK(ctx)
		}

		if errors.Is(err, errViolated) {
			fmt.Fprintf(r.out, "the episode %s has failed\n", e.name)
		}

		if err != nil {
			return fmt.Errorf("episode %s: %w", e.name, err)
		}
	}

	return nil
}

// writeDuring lets the writers write until the steps have ended.
func (r *run) writeDuring(ctx context.Context, mode writeMode, steps ...func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(ctx, drainWithin)
	defer cancel()

	r.writerPool.start(ctx, mode)
	for i := 0; i < len(steps) && err == nil; i++ {
		err = steps[i](ctx)
	}

	return errors.Join(err, r.writerPool.finish())
}

func awaitWriteSpan(ctx context.Context) error { return pause(ctx, writeSpan) }

// awaitOK drains the job, and waits until its status is OK.
func (r *run) awaitOK(ctx context.Context) error {
	if err := r.drain(ctx); err != nil {
		r.verdict.wrong("not drained: %v", err)
		return errViolated
	}

	return r.awaitState(ctx, monitor.StateOK)
}

// awaitState waits until lockkeeper flush status would show a state.
func (r *run) awaitState(ctx context.Context, want string) error {
	for end := time.Now().Add(drainWithin); ; {
		lock, lockErr := r.locks.Inspect(ctx, flush.LockName(job))
		s, err := r.engine.Status(ctx)
		if err = errors.Join(lockErr, err); err != nil {
			return err
		}

		status := monitor.NewFlush(monitor.FlushFile("chaos.yaml", passEvery), job, s, lock, time.Now())
		if status.State == want {
			return nil
		}

		if time.Now().After(end) {
			r.verdict.wrong("status: %s; want %s", strings.Join(monitor.StateLines(status.States), "; "), want)
			return errViolated
		}

		_ = pause(ctx, passEvery) // the next request fails if ctx has ended
	}
}

// checkRowsWhenOK checks that OK after a drain is true: the rows equal what the writers wrote.
func (r *run) checkRowsWhenOK(ctx context.Context) error {
	if err := r.awaitOK(ctx); err != nil {
		return err
	}

	if _, err := r.compareRows(ctx); err != nil {
		return err
	}

	return r.verdict.asError()
}

// likeAndUnlike changes counters so fast that they often change between a scan and the write, and then change back.
func (r *run) likeAndUnlike(ctx context.Context) error {
	for _, s := range r.fleet.slots {
		s.Redis.Delay(10 * time.Millisecond)
	}

	defer r.fleet.heal()

	return r.writeDuring(ctx, writeLikes, r.engine.AwaitScans, awaitWriteSpan, awaitWriteSpan)
}

// restartWorkers replaces all workers by ones with an edit, and waits until one of these has claimed the job. From
// then on, the database refuses the batches of the former workers.
func (r *run) restartWorkers(ctx context.Context, e edit) error {
	for _, text := range r.fleet.endWorkers() {
		r.verdict.wrong("worker: %s", text)
	}

	claim, err := r.sink.Current(ctx, job)
	if err != nil {
		return err
	}

	r.fleet.edit = e
	for _, s := range r.fleet.slots {
		if err := r.fleet.replace(s, false); err != nil {
			return err
		}
	}

	if s, _ := r.fleet.await(ctx, claim.Epoch, drainWithin); s == nil {
		return errors.New("no worker has claimed the job after the restart")
	}

	return nil
}

// A mistake is a way to get the file of a job wrong.
type mistake string

const (
	wrongTable     mistake = "table"
	otherPattern   mistake = "pattern"
	otherOrder     mistake = "order"
	removedMapping mistake = "removed"
)

// An edit makes a mistake in all mappings but one. The zero value changes nothing.
type edit struct {
	Mistake mistake `json:"mistake"`
	Spared  string  `json:"spared"` // the table of the mapping that stays right

	TakesCounters bool `json:"takes_counters"` // the counters, which hold totals, get take and merge: add

	AddsIdleMappings bool `json:"adds_idle_mappings"` // the job also has idleMappings, and idleInterval
}

func (e edit) editedMappings() (edited []flush.Mapping) {
	for _, m := range mappings() {
		if e.TakesCounters && m.Table == counterTable {
			m.Take, m.Columns[0].Merge = true, flush.Add
		}

		switch {
		case m.Table == e.Spared:
		case e.Mistake == wrongTable:
			m.Table += "_misspelt"
		case e.Mistake == otherPattern:
			m.Keys = "other:" + m.Keys
		case e.Mistake == removedMapping:
			continue
		}

		edited = append(edited, m)
	}

	if e.Mistake == otherOrder {
		slices.Reverse(edited)
	}

	return edited
}

// editEpisode returns an episode in which the workers restart with a mistake, and later without it.
func editEpisode(m mistake) episode {
	return episode{"edit-" + string(m), func(r *run, ctx context.Context) error {
		tables := slices.Sorted(maps.Values(prefixes))
		return r.writeDuring(ctx, writeAll,
			func(ctx context.Context) error {
				return r.restartWorkers(ctx, edit{Mistake: m, Spared: tables[r.rng.IntN(len(tables))]})
			},
			awaitWriteSpan,
			func(ctx context.Context) error { return r.restartWorkers(ctx, edit{}) })
	}}
}
