package operate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// parkedBatchSize is how many records are retried or dropped between two progress reports.
const parkedBatchSize = 500

// A ParkedSelection describes the records that an operator is about to retry or drop, so that they can confirm first.
//
// It stores only the records of consumed entries, which must be retried in order, and of which Redis lists a bounded
// number (see flush.Parked.Unlisted). Any number of other records can exist, so Retry and Drop scan for them again.
type ParkedSelection struct {
	ParkedCounts
	Skipped int // in-doubt records that are excluded from a retry

	// Progress, if set, receives the number of processed records after each batch.
	Progress func(processed int)

	flush      *Flush
	filter     ParkedFilter
	consumed   []flush.Parked // oldest first
	lastParked time.Time      // when a selected record was last parked, by the Redis clock
	hasEntries bool           // the result is reported in entries rather than keys
}

// SelectToRetry selects records for Retry. It skips in-doubt entries unless the filter asks for them explicitly.
func (f *Flush) SelectToRetry(ctx context.Context, filter ParkedFilter) (*ParkedSelection, error) {
	includeInDoubt := filter.InDoubt || len(filter.Names) > 0
	return f.selectParked(ctx, filter, includeInDoubt)
}

// SelectToDrop selects records for Drop.
func (f *Flush) SelectToDrop(ctx context.Context, filter ParkedFilter) (*ParkedSelection, error) {
	const includeInDoubt = true
	return f.selectParked(ctx, filter, includeInDoubt)
}

func (f *Flush) selectParked(ctx context.Context, filter ParkedFilter, includeInDoubt bool) (*ParkedSelection, error) {
	s := &ParkedSelection{flush: f, filter: filter}
	err := f.scanParked(ctx, filter, func(p flush.Parked) bool {
		if p.Taken || p.Field != "" {
			s.hasEntries = true
		}

		if p.MayBeWritten && !includeInDoubt {
			s.Skipped++
			return true
		}

		s.add(&p)
		if p.Taken {
			s.consumed = append(s.consumed, p)
		}

		if p.Last.After(s.lastParked) {
			s.lastParked = p.Last
		}

		return true
	})
	if err != nil {
		return nil, f.explain(err)
	}

	s.consumed = keepOldest(s.consumed, len(s.consumed))
	return s, nil
}

// Retry queues the records for a retry, and describes the result. It doesn't pass errors through Hints.Explain.
func (s *ParkedSelection) Retry(ctx context.Context) (string, error) {
	queued := 0
	err := s.eachBatch(ctx, func(batch []flush.Parked) error {
		n, err := s.flush.RetryParked(ctx, batch...)
		queued += n
		return err
	})
	if err != nil {
		return "", err
	}

	result := text.Count(queued, "key queued for retry; it stays parked until it is flushed", "keys queued for retry; each stays parked until it is flushed")
	if s.hasEntries {
		result = text.Count(s.Entries, "entry", "entries") + " queued for retry; each stays parked until it is written"
	} else if queued < s.Records {
		result += fmt.Sprintf("; %d already queued", s.Records-queued)
	}

	if s.Skipped > 0 {
		result += fmt.Sprintf("; skipped %s that may have been written before a restore; see the job's status for recovery options",
			text.Count(s.Skipped, "in-doubt entry", "in-doubt entries"))
	}

	return result, nil
}

// Drop discards the records, and describes the result. It keeps those that were parked after the selection was made,
// because the operator hasn't confirmed them. It doesn't pass errors through Hints.Explain.
func (s *ParkedSelection) Drop(ctx context.Context) (string, error) {
	dropped := 0
	err := s.eachBatch(ctx, func(batch []flush.Parked) error {
		confirmed := slices.DeleteFunc(batch, func(p flush.Parked) bool { return p.Last.After(s.lastParked) })
		n, err := s.flush.DropParked(ctx, confirmed...)
		dropped += n
		return err
	})
	if err != nil {
		return "", err
	}

	kept := s.Records - dropped
	result := text.Count(dropped, "key dropped", "keys dropped")
	if s.Consumed > 0 {
		result = fmt.Sprintf("%s; the active worker will delete the only copy of %s",
			text.Count(s.Entries-kept, "entry dropped", "entries dropped"), text.Count(s.Consumed, "consumed value", "consumed values"))
	}

	if kept > 0 {
		result += fmt.Sprintf("; %d skipped (parked again or flushed in the meantime)", kept)
	}

	return result, nil
}

// eachBatch calls apply with the records whose values are still in Redis, and then with the consumed entries.
func (s *ParkedSelection) eachBatch(ctx context.Context, apply func([]flush.Parked) error) error {
	if s.Records == 0 {
		return nil
	}

	processed := 0
	process := func(batch []flush.Parked) error {
		if err := apply(batch); err != nil {
			return err
		}

		processed = min(processed+len(batch), s.Records) // the second scan may find more than the first
		if s.Progress != nil {
			s.Progress(processed)
		}

		return nil
	}

	var pending []flush.Parked
	var processErr error
	scanErr := s.flush.scanParked(ctx, s.filter, func(p flush.Parked) bool {
		if !p.Taken {
			pending = append(pending, p)
		}

		if len(pending) == parkedBatchSize {
			processErr = process(pending)
			pending = pending[:0]
		}

		return processErr == nil
	})
	if err := cmp.Or(scanErr, processErr); err != nil {
		return err
	}

	for batch := range slices.Chunk(append(pending, s.consumed...), parkedBatchSize) {
		if err := process(batch); err != nil {
			return err
		}
	}

	return nil
}
