package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
)

// A verdict has the violations that a run has found, and figures.
type verdict struct {
	violations []string
	keys, rows int // on Redis, in the database
	gone       int // deleted keys
	planted    int
	leftovers  int // rows of deleted streams, which stay
}

func (v *verdict) wrong(format string, args ...any) {
	v.violations = append(v.violations, fmt.Sprintf(format, args...))
}

// asError returns errViolated if there is a violation.
func (v *verdict) asError() error {
	if len(v.violations) > 0 {
		return errViolated
	}

	return nil
}

// compareRows compares the rows with Redis, and Redis with the ledgers. It returns the data on Redis.
func (r *run) compareRows(ctx context.Context) (*picture, error) {
	all, err := stored(ctx, r.db.Kind, r.sql)
	if err != nil {
		return nil, err
	}

	p, err := look(ctx, r.rdb)
	if err != nil {
		return nil, err
	}

	v := &r.verdict
	v.keys, v.rows, v.gone, v.leftovers = len(p.good)+len(p.bad), len(all), 0, 0
	deleted := make(map[string]bool)
	for _, w := range r.writerPool.writers {
		maps.Copy(deleted, w.deleted)
		v.ledger(w, p)
	}

	v.compare(p, all, deleted)
	return p, nil
}

// judge checks the rows, the parked keys and the refusals when no key is dirty any more.
func (r *run) judge(ctx context.Context) error {
	p, err := r.compareRows(ctx)
	if err != nil {
		return err
	}

	var parked []string
	if err := r.engine.EachParked(ctx, func(p flush.Parked) bool {
		parked = append(parked, p.Name())
		return true
	}); err != nil {
		return err
	}

	v, planted := &r.verdict, make(map[string]bool)
	for _, w := range r.writerPool.writers {
		maps.Copy(planted, w.planted)
	}

	v.planted = len(planted)
	v.parked(parked, planted, p)
	if r.fleet.heard.refusedDB == 0 || r.fleet.heard.refusedAck == 0 {
		v.wrong("refused: no stale write was refused by the database (%d), or no stale acknowledgement by Redis (%d)",
			r.fleet.heard.refusedDB, r.fleet.heard.refusedAck)
	}

	return r.verify(ctx, v)
}

// ledger checks that each key of a writer has the value of its last write. If Redis itself had lost
// writes, the comparison with the database would prove nothing.
func (v *verdict) ledger(w *writer, p *picture) {
	for key, a := range w.accounts {
		if !a.allows(p.value[key]) {
			v.wrong("ledger: %s has number %d on Redis, but the last confirmed write had %d, and those without an answer %v", key, p.value[key], a.certain, a.maybe)
		}

		if a.certain == 0 && p.value[key] == 0 {
			v.gone++
		}
	}
}

// compare checks that the database has the rows of each key, and no others.
func (v *verdict) compare(p *picture, all rows, deleted map[string]bool) {
	for name, want := range p.rows {
		switch got, there := all[name]; {
		case !there:
			v.wrong("lost: row %q is missing, want %q", name, want)
		case got != want:
			v.wrong("different: row %q has %q, want %q", name, got, want)
		}
	}

	for name, got := range all {
		if _, there := p.rows[name]; there {
			continue
		}

		key := keyOfRow(name)
		switch {
		case p.bad[key] != "": // the row is from before the key became bad
		case key[0] == 'x' && deleted[key]:
			v.leftovers++
		default:
			v.wrong("left over: row %q has %q, but its key has no such value", name, got)
		}
	}
}

// keyOfRow returns the key to which a row belongs.
func keyOfRow(name string) string {
	parts := strings.Split(name, "|")
	for prefix, table := range prefixes {
		if table != parts[0] {
			continue
		}

		if prefix == "e:" || prefix == "l:" {
			return prefix + parts[1] + ":" + parts[2]
		}

		return prefix + parts[1]
	}

	return name
}

// parked checks that the parked keys and the bad keys on Redis are exactly the planted ones.
func (v *verdict) parked(parked []string, planted map[string]bool, p *picture) {
	for _, key := range parked {
		if !planted[key] {
			v.wrong("parked: %s, which was not planted; on Redis it is %s", key, says(p.bad[key]))
		}
	}

	for key := range planted {
		if !slices.Contains(parked, key) {
			v.wrong("not parked: %s, which was planted; on Redis it is %s", key, says(p.bad[key]))
		}
	}

	for key, why := range p.bad {
		if !planted[key] {
			v.wrong("planted: %s was not, but is bad on Redis: %s", key, why)
		}
	}
}

func says(why string) string {
	if why == "" {
		return "good"
	}

	return "bad: " + why
}

// verify checks that Engine.Verify finds differences if and only if this program does.
func (r *run) verify(ctx context.Context, v *verdict) error {
	found, err := r.engine.Verify(ctx, r.sink, flush.VerifyOptions{})
	if err != nil {
		return err
	}

	differ, unreadable, pending, keys := 0, 0, 0, 0
	var some []string
	for _, f := range found {
		differ += f.Differ + f.Orphans
		unreadable += f.Unreadable
		pending += f.Pending
		keys += f.Keys
		for _, d := range f.Differences {
			some = append(some, fmt.Sprintf("%s %s.%s: Redis %q, database %q", d.Key, d.Table, d.Column, d.Redis, d.Database))
		}
	}

	ours := slices.ContainsFunc(v.violations, func(text string) bool {
		return strings.HasPrefix(text, "lost:") || strings.HasPrefix(text, "different:") || strings.HasPrefix(text, "left over:")
	})
	switch {
	case pending > 0 || unreadable > 0:
		v.wrong("Verify: %d keys are pending and %d can't be read, after everything was flushed", pending, unreadable)
	case differ > 0 && !ours:
		v.wrong("Verify: found %d differences that this program does not find: %s", differ, strings.Join(some[:min(5, len(some))], "; "))
	case differ == 0 && ours:
		v.wrong("Verify: compared %d keys and missed the differences that this program has found", keys)
	}

	return nil
}

// mostViolations is the number of violations that are printed.
const mostViolations = 15

func (r *run) printMirrorFigures(line func(format string, args ...any), v *verdict) {
	confirmed, unknown, deletes, mended := 0, 0, 0, 0
	for _, w := range r.writerPool.writers {
		confirmed += w.confirmed
		unknown += w.unknown
		deletes += w.deletes
		mended += w.mended
	}

	h := r.fleet.heard
	line("%s, seed %d: %d writes confirmed (%d deletes), %d without an answer; %d keys and %d rows compared, %d keys gone, %d leftovers of deleted streams",
		r.db, r.seed, confirmed, deletes, unknown, v.keys, v.rows, v.gone, v.leftovers)
	line("%d terms, %d batches, %d rows set, %d keys deleted; %d stale writes refused by the database, %d stale acknowledgements by Redis, of %d freezes",
		h.terms, h.batches, h.stats.Upserts, h.stats.Deletes, h.refusedDB, h.refusedAck, h.freezes)
	line("%d keys parked in all, %d of them mended by writers; %d planted for good; drained in %.1f s after the end",
		h.stats.Parked, mended, v.planted, r.drained.Seconds())
}

func (r *run) countFaults() (total int) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, n := range r.faults {
		total += n
	}

	return total
}

// print prints the figures, the faults and the violations.
func (r *run) print(w io.Writer, v *verdict) {
	line := func(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }
	if h := r.fleet.counts(); r.take != "" || r.follow != "" {
		line("%d terms, %d batches, %d times an entry was parked, %d stale workers refused", h.terms, h.batches, h.stats.Parked, h.refusedDB+h.refusedAck)
	} else {
		r.printMirrorFigures(line, v)
	}

	line("%d faults:", r.countFaults())
	for _, name := range slices.Sorted(maps.Keys(r.faults)) {
		line("  %4d %s", r.faults[name], name)
	}

	for i, text := range v.violations {
		if i == mostViolations {
			line("VIOLATION: and %d more", len(v.violations)-i)
			break
		}

		line("VIOLATION: %s", text)
	}

	line("%d violations", len(v.violations))
}
