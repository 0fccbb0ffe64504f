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
	LossOfEntries = "entries"       // consumed entries are lost, or are written twice
	LossOfParked  = "parked"        // parked entries are missing from the table lockkeeper_parked
	LossOfValues  = "unwritten"     // parked keys have left Redis before they were written
)

// A Loss is one reported loss. It has the fields of the public flush.Loss. Workers also use Text as a log
// message, so its wording must stay stable.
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
func (c Control) Losses() []Loss {
	var losses []Loss
	for field := range c.fields {
		kind, isLoss := strings.CutPrefix(field, fieldLoss)
		if !isLoss {
			continue
		}
		if loss, ok := c.recentLoss(kind); ok {
			losses = append(losses, loss)
		}
	}
	slices.SortFunc(losses, func(a, b Loss) int { return a.At.Compare(b.At) })
	return losses
}

// recentLoss returns the loss of the given kind, if one was recorded within lossShownFor.
func (c Control) recentLoss(kind string) (Loss, bool) {
	stored, ok := c.fields[fieldLoss+kind]
	if !ok {
		return Loss{}, false
	}

	timestamp, text, _ := strings.Cut(stored, " ")
	at := script.Number(timestamp)
	if ageAt(c.now, at) >= lossShownFor {
		return Loss{}, false
	}
	return Loss{Kind: kind, At: time.UnixMicro(at).UTC(), Text: text}, true
}

// RestoreTimes returns when the job last started rewriting all keys, and when it last accepted a possible
// loss of consumed entries. Times older than lossShownFor are returned as zero.
func (c Control) RestoreTimes() (rewrittenAt, acceptedAt time.Time) {
	if loss, ok := c.recentLoss(LossOfCommits); ok {
		rewrittenAt = loss.At
	}

	// A generation's number is the time at which a loss was accepted.
	if ageAt(c.now, c.Generation()) < lossShownFor {
		acceptedAt = time.UnixMicro(c.Generation())
	}
	if loss, ok := c.recentLoss(LossOfEntries); ok && loss.At.After(acceptedAt) {
		acceptedAt = loss.At
	}
	return rewrittenAt, acceptedAt
}
