package ledger

import (
	"context"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A standby may find the job's database at a location other than the recorded one. To rule out a copy, it
// issues a challenge: a number for the active worker to write to its database. If the standby can then read
// that number, both are connected to the same database.

// IssueChallenge sets a new challenge, and returns it.
func (l *Ledger) IssueChallenge(ctx context.Context) (int64, error) {
	c, err := l.update(ctx, func(c Control) { c.raiseField(fieldChallenge) })
	if err != nil {
		return 0, err
	}
	asked, _ := c.Challenge()
	return asked, nil
}

// RecordAnswer tells the standbys that the active worker has written a challenge's number to its database.
func (l *Ledger) RecordAnswer(ctx context.Context, challenge int64) error {
	return l.setControl(ctx, fieldAnswer, strconv.FormatInt(challenge, 10))
}

// Challenge returns the last number that a standby has asked the active worker to write into the database,
// and the last one that a worker has written there.
func (c Control) Challenge() (asked, answered int64) {
	return script.Number(c.fields[fieldChallenge]), script.Number(c.fields[fieldAnswer])
}
