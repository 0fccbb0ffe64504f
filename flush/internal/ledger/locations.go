package ledger

import (
	"context"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A copy of a database has the identity of the original, so the job's control hash (Control) also records where the
// database runs. A standby at another location sets a challenge: a number that the active worker writes into its
// database. If the standby then finds it in its own, both have the same one. A parameter named seen is the hash as the
// caller has last read it.

// Locations returns what the job knows about the locations of its database.
func (c Control) Locations() flushstate.Locations {
	return decodeRecord[flushstate.Locations](c.fields[fieldLocations])
}

// KnownLocations is Locations for the database with this identity. If Redis has lost them, it returns those that this process
// has last read, so that a copy does not take the job then.
func (l *Ledger) KnownLocations(c Control, identity string) flushstate.Locations {
	if last := l.lastControl.Load(); c.Database() == "" && last != nil && last.Database() == identity {
		return last.Locations()
	}
	return c.Locations()
}

// EditLocations changes Locations. It sends nothing if the edit would not change those of seen.
func (l *Ledger) EditLocations(ctx context.Context, seen Control, edit func(all flushstate.Locations, now time.Time) flushstate.Locations) error {
	if encodeRecord(edit(seen.Locations(), seen.ReadAt())) == seen.fields[fieldLocations] {
		return nil
	}
	_, err := l.update(ctx, func(c Control) {
		if c.Database() != "" {
			c.fields[fieldLocations] = encodeRecord(edit(c.Locations(), c.ReadAt()))
		}
	})
	return err
}

// EndFailover records that the database fits the staging logs after the failover that seen has. A later loss has another cause.
func (l *Ledger) EndFailover(ctx context.Context, seen Control) error {
	at := seen.Locations().FailedOverAt
	if at == 0 {
		return nil
	}
	return l.EditLocations(ctx, seen, func(all flushstate.Locations, _ time.Time) flushstate.Locations {
		if all.FailedOverAt == at {
			all.FailedOverAt = 0
		}
		return all
	})
}

// Challenge returns the last number that a standby has asked the active worker to write into the database, and the last
// one that a worker has written there.
func (c Control) Challenge() (asked, answered int64) {
	return script.Number(c.fields[fieldChallenge]), script.Number(c.fields[fieldAnswer])
}

// RequestAnswer sets a new challenge, and returns it.
func (l *Ledger) RequestAnswer(ctx context.Context) (int64, error) {
	c, err := l.update(ctx, func(c Control) { c.raiseField(fieldChallenge) })
	asked, _ := c.Challenge()
	return asked, err
}

// RecordAnswer records that the database has a challenge.
func (l *Ledger) RecordAnswer(ctx context.Context, challenge int64) error {
	return l.setControl(ctx, fieldAnswer, strconv.FormatInt(challenge, 10))
}
