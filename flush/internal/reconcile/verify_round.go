package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A keyRound is one comparison of some whole Redis keys with their rows. verifyWholeKeys runs several rounds,
// each with the keys that differed in the previous one.
type keyRound struct {
	*verifier
	mismatches keyMismatches
	unreadable []batch.Parking // the keys whose name or value can't be converted to a row
}

// verifyRound compares keys with their rows, and returns the mismatches. It records the outcome of all other
// keys, so the caller must pass only the mismatches to a later round.
func (v *verifier) verifyRound(ctx context.Context, names []string) (keyMismatches, error) {
	states, err := v.keyStates(ctx, names)
	if err != nil {
		return nil, err
	}

	// Dirty and parked keys are only counted, and deleted ones are skipped. A stream is compared even if it is dirty
	// or parked, because most of its entries predate that.
	toCompare := make([]string, 0, len(names))
	for i, state := range states {
		switch {
		case state.Marked && !v.isStream():
			v.result.Pending++
		case state.Parked && !v.isStream():
			v.result.Parked++
		case state.Exists:
			toCompare = append(toCompare, names[i])
		}
	}
	keys, invalid := parseKeyNames(v.route, toCompare)

	round := keyRound{
		verifier:   v,
		mismatches: make(keyMismatches),
		unreadable: invalid.Parks,
	}
	if v.isStream() {
		err = round.compareStreams(ctx, keys)
	} else {
		err = round.compareValues(ctx, keys)
	}
	if err != nil {
		return nil, err
	}

	if err := v.reportUnreadable(ctx, round.unreadable); err != nil {
		return nil, err
	}
	return round.mismatches, nil
}

// compareValues compares Redis keys of any type except streams. It adds those that differ from their rows to
// r.mismatches, and counts the others.
func (r *keyRound) compareValues(ctx context.Context, keys []batch.DirtyKey) error {
	return r.previewValues(ctx, r.route, keys, func(page *preview) error {
		r.unreadable = append(r.unreadable, page.Parks...)
		differing, err := r.tallyEntries(ctx, page.Changes)
		for i := range differing {
			r.mismatches.add(&differing[i], r.opts.Differences)
		}
		return err
	})
}

// reportUnreadable reports keys that can't be converted to rows, unless they have become dirty or parked in the
// meantime.
func (v *verifier) reportUnreadable(ctx context.Context, unreadable []batch.Parking) error {
	keys := lists.Map(unreadable, func(p batch.Parking) string { return p.Mark.Key })
	states, err := v.keyStates(ctx, keys)
	if err != nil {
		return err
	}

	for i, state := range states {
		switch {
		case state.Marked:
			v.result.Pending++
		case state.Parked:
			v.result.Parked++
		default:
			f := v.addFinding(keys[i], describeParking(&unreadable[i]))
			f.unreadable++
		}
	}
	return nil
}
