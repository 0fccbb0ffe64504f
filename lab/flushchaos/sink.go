package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The bugs that -plant gives the workers. The chaos must find each of them.
const (
	plantPopFirst   = "pop-first"   // removes marks before the commit
	plantAnyVersion = "any-version" // removes marks without a check of their versions
	plantNoFence    = "no-fence"    // writes even if the database refuses the claim
	plantParkAll    = "park-all"    // treats every error of the database as a bad row
	plantNoDeletes  = "no-deletes"  // acknowledges recorded deletes without deleting rows
	plantSkipOne    = "skip-one"    // with -take, leaves out one row of a large batch
	plantRepeatOne  = "repeat-one"  // with -take, writes one row of a large batch twice
	plantNoOrder    = "no-order"    // with -take, ignores Mapping.After
)

var plants = []string{
	plantPopFirst, plantAnyVersion, plantNoFence, plantParkAll, plantNoDeletes, plantSkipOne, plantRepeatOne, plantNoOrder,
}

// watched is the worker's sink. It can freeze between the commit and the acknowledgement, and can have
// a bug. It has the methods Identity and Current of flush.SQL, without which a job would not hold.
type watched struct {
	*flush.SQL
	w *worker
}

// Claim implements flush.Sink.
func (s *watched) Claim(ctx context.Context, job string, holder sqlfence.Holder) (flush.Term, error) {
	term, err := s.SQL.Claim(ctx, job, holder)
	if err != nil {
		return nil, err
	}

	return &watchedTerm{term, s}, nil
}

// Class implements flush.Sink.
func (s *watched) Class(err error) flush.Class {
	if s.w.Plant == plantParkAll {
		return flush.BadRow
	}

	return s.SQL.Class(err)
}

type watchedTerm struct {
	flush.Term
	sink *watched
}

// Write implements flush.Term.
func (t *watchedTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	w := t.sink.w
	w.freeze(freezeWrite)
	switch w.Plant {
	case plantPopFirst:
		if err := w.pop(ctx, rows); err != nil {
			return err
		}
	case plantNoDeletes:
		rows = withoutDeletes(rows)
	case plantSkipOne:
		if len(rows) > 10 {
			rows = slices.Concat(rows[:5], rows[6:])
		}
	case plantRepeatOne:
		if len(rows) > 10 {
			rows = slices.Concat(rows[:6], rows[5:])
		}
	}

	err := t.Term.Write(ctx, number, rows)
	if w.Plant == plantNoFence && errors.Is(err, sqlfence.ErrFenced) {
		err = t.force(ctx, number, rows)
	}

	if err == nil && w.Plant == plantAnyVersion {
		err = w.pop(ctx, rows)
	}

	if err == nil && w.losesCommit.Swap(false) {
		w.tell(event{Kind: lostCommit})
		return io.ErrUnexpectedEOF
	}

	// For streams, Redis checks the epoch once more after the acknowledgement. So only a batch without
	// streams shows that the acknowledgement itself is refused.
	if err == nil && !slices.ContainsFunc(rows, isStream) {
		w.freeze(freezeAck)
	}

	return err
}

func isStream(row flush.Row) bool { return row.Mapping.Source == flush.Streams }

// pop removes marks without a check of their versions.
func (w *worker) pop(ctx context.Context, rows []flush.Row) error {
	keys := flush.KeysOf("", job)
	p := w.rdb.Pipeline()
	for _, row := range rows {
		if isStream(row) {
			continue // a stream has one mark for many rows
		}

		p.ZRem(ctx, keys.Dirty, keyOf(row))
		p.HDel(ctx, keys.Versions, keyOf(row))
	}

	_, err := p.Exec(ctx)
	return err
}

// keyOf returns the key on Redis to which a row belongs.
func keyOf(row flush.Row) string {
	prefix, _, _ := strings.Cut(row.Mapping.Keys, "{")
	parts := make([]string, len(row.Key))
	for i, part := range row.Key {
		parts[i] = fmt.Sprint(part)
	}

	return prefix + strings.Join(parts, ":")
}

func withoutDeletes(rows []flush.Row) (rest []flush.Row) {
	for _, row := range rows {
		if !row.Delete {
			rest = append(rest, row)
		}
	}

	return rest
}

// force writes a stale batch under the claim of the current holder. Redis still checks the epoch of the
// acknowledgement, so the marks stay if it knows the current one.
func (t *watchedTerm) force(ctx context.Context, number int64, rows []flush.Row) error {
	stands, err := t.sink.Current(ctx, job)
	if err != nil {
		return err
	}

	term, err := t.sink.SQL.Claim(ctx, job, thief{stands})
	if err != nil {
		return err
	}

	return term.Write(ctx, number, rows)
}

// A thief is a holder with the fence and owner of another one.
type thief struct{ stands sqlfence.Row }

func (t thief) Fence() lockkeeper.Fence { return t.stands.Fence }
func (t thief) Owner() string           { return t.stands.Owner }

// RaiseFence always fails.
func (thief) RaiseFence(context.Context, lockkeeper.Fence) error { return lockkeeper.ErrLost }
