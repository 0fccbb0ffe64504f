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
	first  Status // the status when the drain began
	unaged int    // keys still in the application's dirty sets, which record no times to compare with a cutoff

	// A dirty mark records the time of its key's first unflushed change. The drain waits for the marks up to a cutoff
	// time, which depends on the key; see cutoffFor. The last two times are 0 until they are known.
	beganAt   int64 // when the drain began; the cutoff for marks that the application creates
	scannedAt int64 // when the worker's scans finished; the cutoff for marks that a worker creates
	rereadAt  int64 // when all other marks had been flushed; the cutoff for the keys in paged

	isWorkerMarking bool              // a worker may have marked keys of any mapping since the drain began
	paged           map[string]bool   // keys that may have been partly read when the drain began; nil means all
	streamEnds      map[string]string // the ID that each stream's cursor must reach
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

// maxUnaged limits how many keys a drain moves out of the application's dirty sets, because marks use more Redis
// memory.
const maxUnaged = 100_000

// untilNow makes Ledger.ReadOldMarks use the current time as its cutoff.
const untilNow = 0

// begin timestamps the pending changes, and records the current time as the cutoff.
func (d *Drain) begin(ctx context.Context) (err error) {
	records := d.engine.job.Ledger
	d.first, err = d.engine.Status(ctx)
	if err != nil {
		return err
	}
	unaged := d.first.Unaged
	if unaged > 0 && unaged <= maxUnaged {
		err := records.MarkIntake(ctx) // turns the members of the application's dirty sets into timestamped marks
		if err == nil {
			unaged = 0
		} else if !source.IsRefusal(err) { // without a worker's permissions, the drain waits until the sets are empty
			return err
		}
	}
	old, err := records.ReadOldMarks(ctx, untilNow)
	if err != nil {
		return err
	}
	d.unaged = unaged
	d.beganAt = old.Until
	d.paged = d.findPaged(old)
	return nil
}

func isReadInPages(r *route.Route) bool { return r.IsPaged && !r.Take }

// findPaged returns the marked keys that the worker reads in several pages. If there are too many marks to list by
// name, it returns nil, which means that any key of such a mapping may be affected.
func (d *Drain) findPaged(old ledger.OldMarks) map[string]bool {
	routes := d.engine.job.Routes
	paged := make(map[string]bool)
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
	if d.scannedAt == 0 {
		if err := d.engine.AwaitScans(ctx); err != nil {
			return Undrained{}, err
		}
	}
	if d.unaged > 0 {
		// Those keys get their times only when they are marked, so keep moving the cutoff forward until none is left.
		if err := d.begin(ctx); err != nil {
			return Undrained{}, err
		}
		d.scannedAt = d.beganAt
		d.isWorkerMarking = true
	}
	s, err := d.engine.Status(ctx)
	if err != nil {
		return Undrained{}, err
	}
	// Read up to the latest cutoff. While neither is known, the argument is 0, which means untilNow.
	old, err := d.engine.job.Ledger.ReadOldMarks(ctx, max(d.scannedAt, d.rereadAt))
	if err != nil {
		return Undrained{}, err
	}
	if d.scannedAt == 0 {
		d.scannedAt = old.Until
		d.isWorkerMarking = d.hasWorkerMarked(&s)
	}
	left, err := d.countTracked(ctx, old)
	left.Keys += d.unaged + s.Stranded // stranded keys are held for a mapping that this engine doesn't know
	if err != nil {
		return left, err
	}
	mayHavePagedKeys := d.paged == nil || len(d.paged) > 0
	needsReread := d.rereadAt == 0 && mayHavePagedKeys
	if left.Keys > 0 || !needsReread {
		return left, nil
	}
	// A paged key's mark gets the time of its last page, although its first page may have changed earlier.
	old, err = d.engine.job.Ledger.ReadOldMarks(ctx, untilNow)
	if err != nil {
		return left, err
	}
	d.rereadAt = old.Until
	return d.countTracked(ctx, old)
}

// hasWorkerMarked reports whether a worker may have marked keys other than those that the engine's mappings scan.
// That happens at the start of an epoch, after a database restore, and if the worker has different mappings.
func (d *Drain) hasWorkerMarked(s *Status) bool {
	hasOtherMappings := slices.ContainsFunc(s.Members, func(m Member) bool { return m.Config != s.Config })
	hadNoActiveWorker := d.first.judgeProgress().Worker < 0
	newEpoch := hadNoActiveWorker || s.Epoch != d.first.Epoch
	restored := d.first.Rewriting || !slices.Equal(s.Losses, d.first.Losses)
	return newEpoch || restored || hasOtherMappings
}

// countTracked counts the marks that may represent changes made before the drain began.
func (d *Drain) countTracked(ctx context.Context, old ledger.OldMarks) (Undrained, error) {
	left := Undrained{Held: make(map[string]int)}
	for _, set := range old.Sets {
		// Since has the times of the oldest marks. Unnamed counts the rest, whose keys are unknown, so they all count.
		maps.DeleteFunc(set.Since, func(key string, since int64) bool { return since > d.cutoffFor(key) })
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

// cutoffFor returns the latest time at which a key's mark may represent a tracked change.
func (d *Drain) cutoffFor(key string) int64 {
	r, _ := d.engine.job.Routes.Match(key)
	if r == nil {
		return d.scannedAt
	}
	mayBePartlyRead := isReadInPages(r) && (d.paged == nil || d.paged[key])
	isMarkedByScan := !r.Take && (r.Scan > 0 || r.IsPolled) // take mappings scan without marking
	switch {
	case d.rereadAt != 0 && mayBePartlyRead:
		return d.rereadAt
	case d.isWorkerMarking || isMarkedByScan:
		return d.scannedAt
	}
	return d.beganAt
}

// countWrittenStreams counts the streams among keys whose tracked entries are written, but that have received newer
// ones. A stream keeps its mark and the mark's time as long as any entry is pending.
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
		target := cmp.Or(d.streamEnds[streams[i]], ends[i]) // the stream's last ID when the drain first saw it
		d.streamEnds[streams[i]] = target
		hasNewerEntries := ends[i] != target
		if hasNewerEntries && cursor != "" && rows.CompareIDs(cursor, target) >= 0 {
			written++
		}
	}
	return written, err
}
