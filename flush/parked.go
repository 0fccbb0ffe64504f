package flush

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/configguard"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// Parked describes a Redis key or entry in the job's dead-letter queue, and why it couldn't be flushed.
type Parked struct {
	Key     string `json:"key"`
	Table   string `json:"table,omitempty"` // empty if no mapping matches the key
	Column  string `json:"column,omitempty"`
	Reason  string `json:"reason"`
	Code    string `json:"code,omitempty"`  // the database's error code, if it rejected the row
	Entry   string `json:"entry,omitempty"` // the parked entry, field, member or element; the rest of the key is flushed
	Version string `json:"version"`         // the version of the change that failed

	Attempts int       `json:"attempts"` // how many times it was parked
	First    time.Time `json:"first"`    // when it was first parked, by the Redis clock
	Last     time.Time `json:"last"`

	// Taken reports that the entry was consumed from Redis and is stored in the lockkeeper_parked table. Field is
	// the field name or member, and Value is the start of the value. Either is quoted in Go syntax if it isn't
	// valid UTF-8.
	Taken bool   `json:"taken,omitempty"`
	Field string `json:"field,omitempty"`
	Value string `json:"value,omitempty"`

	// MayBeWritten reports that the entry is in doubt: it was in flight during a restore, so a retry could write it
	// twice. See ErrRestored.
	MayBeWritten bool `json:"may_be_written,omitempty"`

	// MayOverwrite reports whether a retry could overwrite newer values: the entry has left Redis, and its mapping replaces
	// column values, runs custom code, or is unknown. The row itself is not checked.
	MayOverwrite bool `json:"may_overwrite,omitempty"`

	// Unlisted, if nonzero, is the number of consumed entries that this record summarizes, because Redis lists only
	// the oldest 10,000. Dropping the record drops those entries. Retrying it retries everything that its mapping
	// has parked.
	Unlisted int `json:"unlisted,omitempty"`

	kind          string // ledger.ItemEntry or ledger.TakenEntry; "" for a stream entry or a whole Redis key
	blocksDeletes bool   // see ledger.Cause.BlocksDeletes
	raw           string // the record exactly as it is stored in Redis, so that DropParked can tell whether it has changed
}

func newParked(p ledger.Parked) Parked {
	return Parked{
		Key:           p.Key,
		Table:         p.Table,
		Column:        p.Column,
		Reason:        p.Reason,
		Code:          p.Code,
		Entry:         p.Entry,
		Version:       p.Version,
		Attempts:      p.Attempts,
		Unlisted:      p.Unlisted,
		First:         p.First,
		Last:          p.Last,
		raw:           p.Stored,
		Taken:         p.Kind == ledger.TakenEntry,
		Field:         p.Field,
		Value:         p.Value,
		kind:          p.Kind,
		blocksDeletes: p.BlocksDeletes,
		MayBeWritten:  p.Reason == ledger.ReasonRestored,
	}
}

// Name returns the name to pass to [Engine.GetParked]: the Redis key, combined with Entry if that is set.
func (p *Parked) Name() string { return ledger.ParkedName(p.Key, p.Entry) }

// EachParked calls f for each parked key, in no particular order, until f returns false. It may visit a key twice,
// or miss one that is parked during the iteration.
func (e *Engine) EachParked(ctx context.Context, f func(Parked) bool) error {
	errStop := errors.New("iteration stopped")
	err := e.job.Ledger.EachParked(ctx, func(stored []ledger.Parked) error {
		list, err := e.exportParked(ctx, stored)
		if err != nil {
			return err
		}
		for _, p := range list {
			if !f(p) {
				return errStop
			}
		}
		return nil
	})
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}

// GetParked looks up parked keys by name. Names that aren't parked are omitted from the result.
func (e *Engine) GetParked(ctx context.Context, names ...string) ([]Parked, error) {
	list, err := e.job.Ledger.GetParked(ctx, names)
	if err != nil {
		return nil, err
	}
	return e.exportParked(ctx, list)
}

// exportParked converts stored records, and sets MayOverwrite from the current mappings.
func (e *Engine) exportParked(ctx context.Context, stored []ledger.Parked) ([]Parked, error) {
	parked := lists.Map(stored, newParked)

	// The retry of a dirty key reads its current value, so only a consumed entry can overwrite a newer one.
	hasConsumed := slices.ContainsFunc(parked, func(p Parked) bool { return p.Taken })
	if !hasConsumed {
		return parked, nil
	}

	order, err := e.readWriteOrder(ctx)
	if err != nil {
		return nil, err
	}
	for i := range parked {
		p := &parked[i]
		p.MayOverwrite = p.Taken && order.Matters(p.Key)
	}
	return parked, nil
}

// readWriteOrder determines the Redis keys for which the order of writes matters, so that a late retry could overwrite
// newer values. An engine from NewObserver has no mappings to derive this from, and reads what the workers recorded.
func (e *Engine) readWriteOrder(ctx context.Context) (configguard.WriteOrder, error) {
	if len(e.cfg.Mappings) > 0 {
		return configguard.WriteOrderOf(e.job.Routes), nil
	}
	status, err := e.job.Ledger.ReadStatus(ctx)
	if err != nil {
		return configguard.WriteOrder{}, err
	}
	return configguard.RecordedWriteOrder(status.Control), nil
}

// RetryParked marks parked keys as dirty again, repeating the original update or delete, and returns the number
// marked. Each key stays parked until it is flushed. Keys that are already dirty or aren't parked are skipped.
// Retrying a consumed entry can overwrite newer values. See Parked.MayOverwrite.
//
// Consumed entries are retried oldest first, and Redis keys in no particular order.
func (e *Engine) RetryParked(ctx context.Context, list ...Parked) (int, error) {
	names := lists.Map(list, func(p Parked) string { return p.Name() })
	return e.job.Ledger.RetryParked(ctx, names)
}

// QueuedRetries returns the sorted names of the consumed entries whose retry the worker hasn't carried out yet. They are
// still parked, so exclude them when you drop the remaining entries. See [Parked.Name].
//
// QueuedRetries serves the lockkeeper command, and is not a stable API.
func (e *Engine) QueuedRetries(ctx context.Context) ([]string, error) {
	return e.job.Ledger.QueuedRetries(ctx)
}

// DropParked removes keys from the dead-letter queue and returns the number removed. For a consumed entry, the
// active worker permanently deletes the data, even if it is among the [Engine.QueuedRetries].
//
// Rows are left unchanged, and later changes to the keys are flushed normally. A key that was parked again after
// you read it stays parked, as does an entry to which the worker has since added a delta.
func (e *Engine) DropParked(ctx context.Context, list ...Parked) (int, error) {
	// Summaries go first. The worker changes them when it lists more entries in place of the dropped ones.
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(a, b Parked) int { return cmp.Compare(b.Unlisted, a.Unlisted) })

	dropped := 0
	for chunk := range slices.Chunk(list, source.MaxKeys) {
		records, err := recordsToDrop(chunk)
		if err != nil {
			return dropped, err
		}
		n, err := e.job.Ledger.DropParked(ctx, records)
		if err != nil {
			return dropped, err
		}
		dropped += n
	}
	return dropped, nil
}

// recordsToDrop converts parked keys back to the ledger's records, with the fields needed to drop them.
func recordsToDrop(parked []Parked) ([]ledger.Parked, error) {
	var records []ledger.Parked
	for _, p := range parked {
		if p.raw == "" {
			return nil, errors.New("flush: only what GetParked or EachParked returned can be dropped")
		}
		cause := ledger.Cause{
			Entry:         p.Entry,
			Kind:          p.kind,
			Version:       p.Version,
			BlocksDeletes: p.blocksDeletes,
		}
		records = append(records, ledger.Parked{Key: p.Key, Cause: cause, Stored: p.raw})
	}
	return records, nil
}
