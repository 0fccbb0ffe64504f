package ledger

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The kinds of loss that a job reports without halting. The control hash keeps the latest of each kind.
const (
	LossOfWrites  = "redis_writes"  // Redis has lost its last writes, as in a failover
	LossOfKeys    = "redis_emptied" // Redis was emptied, and all mappings have take
	LossOfCommits = "database"      // the database lacks transactions, so all keys are written again
	LossOfEntries = "entries"       // taken entries are lost, or are written twice
	LossOfParked  = "parked"        // parked entries are missing from the table lockkeeper_parked
	LossOfValues  = "unwritten"     // parked keys have left Redis before they were written
)

// A Loss is one reported loss. It has the fields of the public flush.Loss. Workers also use Text as a log message, so its
// wording must stay stable.
type Loss struct {
	Kind string
	At   time.Time
	Text string
}

// lossShownFor is how long Losses returns a loss.
const lossShownFor = 24 * time.Hour

// RecordLoss reports a loss in the job's status, replacing any earlier loss of the same kind.
func (l *Ledger) RecordLoss(ctx context.Context, kind, text string) error {
	_, err := l.update(ctx, func(c Control) { c.recordLoss(kind, text) })
	return err
}

// recordLoss stores a loss as "TIME TEXT", with the time in Unix microseconds.
func (c Control) recordLoss(kind, text string) {
	c.fields[fieldLoss+kind] = strconv.FormatInt(c.now, 10) + " " + text
}

// Losses returns the recent losses, the oldest first.
func (c Control) Losses() (losses []Loss) {
	for field, stored := range c.fields {
		kind, isLoss := strings.CutPrefix(field, fieldLoss)
		if !isLoss {
			continue
		}
		timestamp, text, _ := strings.Cut(stored, " ")
		at := script.Number(timestamp)
		if ageAt(c.now, at) < lossShownFor {
			losses = append(losses, Loss{Kind: kind, At: time.UnixMicro(at).UTC(), Text: text})
		}
	}
	slices.SortFunc(losses, func(a, b Loss) int { return a.At.Compare(b.At) })
	return losses
}

// recentLoss returns the loss of the given kind, if Losses includes one.
func (c Control) recentLoss(kind string) (Loss, bool) {
	for _, loss := range c.Losses() {
		if loss.Kind == kind {
			return loss, true
		}
	}
	return Loss{}, false
}

// RestoreTimes returns when the job last started rewriting all keys, and when it last accepted a possible loss of consumed
// entries. Times older than lossShownFor are returned as zero.
func (c Control) RestoreTimes() (rewrittenAt, acceptedAt time.Time) {
	if ageAt(c.now, c.Generation()) < lossShownFor { // a generation's number is the time at which a loss was accepted
		acceptedAt = time.UnixMicro(c.Generation())
	}
	for _, loss := range c.Losses() {
		switch {
		case loss.Kind == LossOfCommits:
			rewrittenAt = loss.At
		case loss.Kind == LossOfEntries && loss.At.After(acceptedAt):
			acceptedAt = loss.At
		}
	}
	return rewrittenAt, acceptedAt
}
