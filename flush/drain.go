package flush

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A Drain tracks the changes made before [Engine.BeginDrain] until they are written or parked. Unlike Status.Dirty,
// its count reaches zero even while the application keeps writing. It is not safe for concurrent use.
type Drain struct {
	engine *Engine
	first  Status
	unaged int // keys that the application has put into a set, and that are too many to be given marks at once

	// A mark may stand for an earlier change if it was made up to one of these times. The last two are 0 until they are known.
	began   int64
	scanned int64 // for the marks that a worker makes: when its scans had ended
	reread  int64 // for the keys in paged: when all other marks had gone

	isWorkerMarking bool              // a worker may have marked keys of any mapping since the beginning
	paged           map[string]bool   // the keys that a worker may have read in part at the beginning; nil means all
	streamEnds      map[string]string // the IDs that the cursors of streams have to reach
}

// Undrained counts the changes that a [Drain] is still waiting for.
type Undrained struct {
	Keys int
	Held map[string]int // how many of Keys are held back by a pause, by mapping name
}

// BeginDrain starts tracking the changes that are currently pending. Any process can call it; the active worker
// does the flushing.
func (e *Engine) BeginDrain(ctx context.Context) (*Drain, error) {
	d := &Drain{engine: e, streamEnds: make(map[string]string)}
	return d, d.begin(ctx)
}

// maxUnaged is how many keys a drain moves out of the application's sets. Their marks need more memory on Redis.
const maxUnaged = 100_000

// begin gives each change a time, and notes the present one.
func (d *Drain) begin(ctx context.Context) (err error) {
	records := d.engine.job.Ledger
	d.first, err = d.engine.Status(ctx)
	if err != nil {
		return err
	}
	d.unaged = d.first.Unaged
	if d.unaged > 0 && d.unaged <= maxUnaged {
		err := records.MarkIntake(ctx)
		if err == nil {
			d.unaged = 0
		} else if !source.IsRefusal(err) { // without the rights of a worker, the drain waits until the sets are empty
			return err
		}
	}
	old, err := records.ReadOldMarks(ctx, 0)
	d.began, d.paged = old.Until, d.findPaged(old)
	return err
}

func isReadInPages(r *route.Route) bool { return r.IsPaged && !r.Take }

// findPaged returns the value for Drain.paged.
func (d *Drain) findPaged(old ledger.OldMarks) map[string]bool {
	routes, paged := d.engine.job.Routes, make(map[string]bool)
	for _, set := range old.Sets {
		if set.Unnamed > 0 && slices.ContainsFunc(routes, isReadInPages) {
			return nil
		}
		for key := range set.Since {
			if r, _ := routes.Match(key); r != nil && isReadInPages(r) {
				paged[key] = true
			}
		}
	}
	return paged
}

// Remaining returns the number of tracked changes that are still pending. Until its first success, it starts by
// calling [Engine.AwaitScans], and returns any error from that call.
func (d *Drain) Remaining(ctx context.Context) (Undrained, error) {
	if d.scanned == 0 {
		if err := d.engine.AwaitScans(ctx); err != nil {
			return Undrained{}, err
		}
	}
	if d.unaged > 0 {
		if err := d.begin(ctx); err != nil {
			return Undrained{}, err
		}
		d.scanned, d.isWorkerMarking = d.began, true
	}
	s, err := d.engine.Status(ctx)
	if err != nil {
		return Undrained{}, err
	}
	old, err := d.engine.job.Ledger.ReadOldMarks(ctx, max(d.scanned, d.reread))
	if err != nil {
		return Undrained{}, err
	}
	if d.scanned == 0 {
		d.scanned, d.isWorkerMarking = old.Until, d.hasWorkerMarked(&s)
	}
	left, err := d.countEarlier(ctx, old)
	left.Keys += d.unaged + s.Stranded
	if err != nil || left.Keys > 0 || d.reread != 0 || (d.paged != nil && len(d.paged) == 0) {
		return left, err
	}
	// The mark of a key with several pages gets the time of the last one, although the first may have changed before.
	old, err = d.engine.job.Ledger.ReadOldMarks(ctx, 0)
	if err != nil {
		return left, err
	}
	d.reread = old.Until
	return d.countEarlier(ctx, old)
}

// hasWorkerMarked reports whether a worker may have marked other keys than those that the engine's mappings scan. It does
// so when its term begins, when the database has gone back in time, and if it has other mappings.
func (d *Drain) hasWorkerMarked(s *Status) bool {
	hasOtherMappings := slices.ContainsFunc(s.Members, func(m Member) bool { return m.Config != s.Config })
	return d.first.judgeProgress().Worker < 0 || s.Epoch != d.first.Epoch || d.first.Rewriting || !slices.Equal(s.Losses, d.first.Losses) || hasOtherMappings
}

// countEarlier counts the marks that may stand for changes from before the beginning.
func (d *Drain) countEarlier(ctx context.Context, old ledger.OldMarks) (Undrained, error) {
	left := Undrained{Held: make(map[string]int)}
	for _, set := range old.Sets {
		maps.DeleteFunc(set.Since, func(key string, since int64) bool { return since > d.limitOf(key) })
		written, err := d.countWrittenStreams(ctx, slices.Collect(maps.Keys(set.Since)))
		if err != nil {
			return left, err
		}
		keys := len(set.Since) - written + set.Unnamed
		left.Keys += keys
		if set.HeldTable != "" {
			left.Held[set.HeldTable] = keys
		}
	}
	return left, nil
}

// limitOf returns the time up to which the mark of a key may stand for an earlier change.
func (d *Drain) limitOf(key string) int64 {
	switch r, _ := d.engine.job.Routes.Match(key); {
	case r == nil:
		return d.scanned
	case d.reread != 0 && isReadInPages(r) && (d.paged == nil || d.paged[key]):
		return d.reread
	case d.isWorkerMarking || (!r.Take && (r.Scan > 0 || r.IsPolled)): // a scan that takes needs no marks
		return d.scanned
	}
	return d.began
}

// countWrittenStreams counts the streams among some keys that have got later entries, and whose earlier ones are written.
// A stream keeps its mark, and the time of that, while any entry waits.
func (d *Drain) countWrittenStreams(ctx context.Context, keys []string) (written int, err error) {
	j := d.engine.job
	streams := slices.DeleteFunc(keys, func(key string) bool {
		r, _ := j.Routes.Match(key)
		return r == nil || r.Mapper.Type != rows.Stream
	})
	ends, err := j.Ledger.ReadStreamEnds(ctx, streams)
	if err != nil {
		return 0, err
	}
	cursors, err := j.Ledger.ReadCursors(ctx, streams)
	for i, cursor := range cursors {
		earlier := cmp.Or(d.streamEnds[streams[i]], ends[i])
		d.streamEnds[streams[i]] = earlier
		if ends[i] != earlier && cursor != "" && rows.CompareIDs(cursor, earlier) >= 0 {
			written++
		}
	}
	return written, err
}
