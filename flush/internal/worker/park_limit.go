package worker

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A wrong mapping would park every key, so each pass limits the keys that an unproven mapping may park. For example,
// with maxParked at 0.1, parking 30 of 100 keys pauses the mapping. Parking 15 doesn't, because of ParkAllowance.
// A mapping is proven, and exempt, once its written rows outnumber its parked ones by more than ParkAllowance.

// A tally counts the keys of one mapping in a pass.
type tally struct {
	keys   int
	parked int

	unchecked []string  // keys counted in parked that may have been parked before this pass
	since     time.Time // when the pass read the mapping's first key, by the Redis clock
}

// limitInvalidValues counts a batch's keys, and pauses the mappings that have parked too many for invalid values.
func (ap *autoPauser) limitInvalidValues(ctx context.Context, b *batch.Batch) error {
	// Count all keys first, so that the parked ones are compared with the whole batch.
	for r, changes := range batch.ByRoute(b.Changes) {
		ap.countKeys(b.Control, r.Name, len(changes))
	}
	for i := range b.Parks {
		ap.countKeys(b.Control, b.Parks[i].Table, 1)
	}
	for i := range b.Parks {
		p := &b.Parks[i]
		if p.Table == "" { // the key matches no mapping
			continue
		}
		if err := ap.applyParkLimit(ctx, p); err != nil {
			return err
		}
	}
	return nil
}

func (ap *autoPauser) countKeys(c ledger.Control, mapping string, n int) {
	if ap.tallies[mapping] == nil {
		ap.tallies[mapping] = &tally{since: c.ReadAt()}
	}
	ap.tallies[mapping].keys += n
}

// applyParkLimit counts a parked key, and pauses its mapping if there are too many.
func (ap *autoPauser) applyParkLimit(ctx context.Context, p *batch.Parking) error {
	// A row that is parked because its parent may be parked says nothing about its own mapping.
	causedByOtherMapping := strings.HasPrefix(p.Reason, reasonParkedParent)
	if ap.proven[p.Table] || causedByOtherMapping {
		return nil
	}
	ap.netWritten[p.Table]--
	t := ap.tallies[p.Table]
	t.parked++
	t.unchecked = append(t.unchecked, p.Name())
	if ap.paused[p.Table] || !ap.exceedsLimit(t) {
		return nil
	}

	// Correcting the count takes a request to Redis, so it is only done once the limit appears to be exceeded.
	if err := ap.discountAlreadyParked(ctx, t); err != nil {
		return err
	}
	if !ap.exceedsLimit(t) {
		return nil
	}
	reason := fmt.Sprintf("%d of %d keys can't be written, such as %s; is the mapping right?", t.parked, t.keys, p.Describe())
	return ap.pauseMapping(ctx, p.Table, reason, resumeManually)
}

func (ap *autoPauser) exceedsLimit(t *tally) bool {
	return t.parked > ParkAllowance && float64(t.parked) > ap.maxParked*float64(t.keys)
}

// discountAlreadyParked subtracts the keys that were parked before this pass, which say nothing about the mapping.
func (ap *autoPauser) discountAlreadyParked(ctx context.Context, t *tally) error {
	names := t.unchecked
	t.unchecked = nil
	records, err := ap.job.Ledger.GetParked(ctx, names)
	if err != nil {
		return err
	}
	for _, record := range records {
		if record.First.Before(t.since) {
			t.parked--
		}
	}
	return nil
}

// countWritten counts a written row toward proving its mapping.
func (ap *autoPauser) countWritten(mapping string) {
	if !ap.proven[mapping] {
		ap.netWritten[mapping]++
	}
}

// recordProofs stores the newly proven mappings in Redis, for later workers.
func (ap *autoPauser) recordProofs(ctx context.Context) {
	for _, r := range ap.job.Routes {
		if ap.proven[r.Name] || ap.paused[r.Name] || ap.netWritten[r.Name] <= ParkAllowance {
			continue
		}
		if err := ap.job.Ledger.RecordProof(ctx, r.Name, r.Hash); err != nil {
			continue // the next batch retries
		}
		ap.proven[r.Name] = true
	}
}
