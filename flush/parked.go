package flush

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/meaning"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A Parked is a key that is not flushed, and the reason.
type Parked struct {
	Key     string `json:"key"`
	Table   string `json:"table,omitempty"` // "" if no mapping fits the key
	Column  string `json:"column,omitempty"`
	Reason  string `json:"reason"`
	Code    string `json:"code,omitempty"`  // the database's code, if it refused the row
	Entry   string `json:"entry,omitempty"` // ID of the parked entry, field, member or element; the others of the key are flushed
	Version string `json:"version"`         // of the change that could not be written

	Attempts int       `json:"attempts"` // how many times it was parked
	First    time.Time `json:"first"`    // when it was parked first, by the clock of Redis
	Last     time.Time `json:"last"`

	// Taken says that the entry has left Redis, and is kept in the table lockkeeper_parked. Field is the name of a
	// field or member, and Value the beginning of the value. Both are quoted as in Go if they are not UTF-8.
	Taken bool   `json:"taken,omitempty"`
	Field string `json:"field,omitempty"`
	Value string `json:"value,omitempty"`

	// MayBeWritten says that the entry was on its way at a restore, see ErrRestored. A retry could write it twice.
	MayBeWritten bool `json:"may_be_written,omitempty"`

	// MayOverwrite says that a retry could overwrite newer values: the entry has left Redis, and its mapping replaces
	// column values, runs custom code, or is unknown. The row itself is not checked.
	MayOverwrite bool `json:"may_overwrite,omitempty"`

	// Unlisted is not 0 if this is no single entry, but stands for so many taken ones. Redis lists only the oldest 10,000.
	// A drop of it drops those entries, and a retry retries all that its mapping has parked.
	Unlisted int `json:"unlisted,omitempty"`

	kind string // see ledger.Cause
	raw  string // as it is on Redis
}

func newParked(p ledger.Parked) Parked {
	return Parked{
		Key: p.Key, Table: p.Table, Column: p.Column, Reason: p.Reason, Code: p.Code, Entry: p.Entry, Version: p.Version,
		Attempts: p.Attempts, Unlisted: p.Unlisted, First: p.First, Last: p.Last, raw: p.Stored,
		Taken: p.Kind == ledger.TakenEntry, Field: p.Field, Value: p.Value, kind: p.Kind, MayBeWritten: p.Reason == ledger.ReasonRestored,
	}
}

// Name returns the name for GetParked: the key, and for an entry of a stream also its ID.
func (p *Parked) Name() string { return ledger.ParkedName(p.Key, p.Entry) }

// EachParked calls f for every parked key, in no order, until f returns false. It may miss a
// key that is parked meanwhile, and may pass a key twice.
func (e *Engine) EachParked(ctx context.Context, f func(Parked) bool) error {
	enough := errors.New("f wants no more keys")
	err := e.job.Ledger.EachParked(ctx, func(stored []ledger.Parked) error {
		list, err := e.exportParked(ctx, stored)
		if err != nil {
			return err
		}
		for _, p := range list {
			if !f(p) {
				return enough
			}
		}
		return nil
	})
	if errors.Is(err, enough) {
		return nil
	}
	return err
}

// GetParked returns the parked keys with these names. It leaves out those that are not parked.
func (e *Engine) GetParked(ctx context.Context, names ...string) ([]Parked, error) {
	list, err := e.job.Ledger.GetParked(ctx, names)
	if err != nil {
		return nil, err
	}
	return e.exportParked(ctx, list)
}

// exportParked converts stored records, and sets MayOverwrite from the current mappings.
func (e *Engine) exportParked(ctx context.Context, stored []ledger.Parked) ([]Parked, error) {
	list := lists.Map(stored, newParked)
	if !slices.ContainsFunc(list, func(p Parked) bool { return p.Taken }) {
		return list, nil
	}
	order, err := e.readWriteOrder(ctx)
	if err != nil {
		return nil, err
	}
	for i := range list {
		list[i].MayOverwrite = list[i].Taken && order.Matters(list[i].Key)
	}
	return list, nil
}

// readWriteOrder uses the engine's mappings. An observer has none, and reads what the workers have recorded.
func (e *Engine) readWriteOrder(ctx context.Context) (meaning.WriteOrder, error) {
	if len(e.cfg.Mappings) > 0 {
		return meaning.WriteOrderOf(e.job.Routes), nil
	}
	status, err := e.job.Ledger.ReadStatus(ctx)
	if err != nil {
		return meaning.WriteOrder{}, err
	}
	return meaning.RecordedWriteOrder(status.Control), nil
}

// RetryParked marks parked keys again, as changed or deleted like before, and returns how many
// it has marked. Each key stays parked until it is flushed. Keys that are marked already, or
// no longer parked, are left alone. Retrying an entry can overwrite newer values, see Parked.MayOverwrite.
func (e *Engine) RetryParked(ctx context.Context, list ...Parked) (int, error) {
	return e.job.Ledger.RetryParked(ctx, lists.Map(list, func(p Parked) string { return p.Name() }))
}

// DropParked forgets parked keys, and returns how many. Their rows stay as they are, and a
// later change of a key is flushed like any other. A key that was parked again since it was
// read stays parked. The active process deletes a taken entry for good.
func (e *Engine) DropParked(ctx context.Context, list ...Parked) (int, error) {
	dropped := 0
	for chunk := range slices.Chunk(list, source.MaxKeys) {
		var records []ledger.Parked
		for _, p := range chunk {
			if p.raw == "" {
				return dropped, errors.New("flush: only what GetParked or EachParked returned can be dropped")
			}
			records = append(records, ledger.Parked{Key: p.Key, Cause: ledger.Cause{Entry: p.Entry, Kind: p.kind, Version: p.Version}, Stored: p.raw})
		}
		n, err := e.job.Ledger.DropParked(ctx, records)
		if err != nil {
			return dropped, err
		}
		dropped += n
	}
	return dropped, nil
}
