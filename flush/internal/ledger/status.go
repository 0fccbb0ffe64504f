package ledger

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var statusScript = loadScript("status")

// A Status is a snapshot of a job's records.
type Status struct {
	Dirty, Waiting DirtyCount
	Held           []DirtyCount // for each mapping in order, the marks that a pause has deferred
	Intake         int          // keys that an application has put into a set, and that have no version yet
	Versions       int          // keys that have a version, wherever their marks are
	Parked         int
	Epoch          int64
	Control        Control
	Reports        []Report
}

// A DirtyCount describes the marks of one sorted set.
type DirtyCount struct {
	Keys   int
	Oldest time.Duration // the age of the oldest mark
}

// The layout of the reply of status.lua.
const (
	statusTime = iota
	statusDirty
	statusOldestDirty
	statusParked
	statusEpoch
	statusIntake
	statusControl
	statusReports
	statusDeferred
	statusVersions
	statusReplyLength
)

// ReadStatus reads the status in one request.
func (l *Ledger) ReadStatus(ctx context.Context) (Status, error) {
	k := &l.keys
	keys := []string{k.Dirty, k.Parked, k.Epoch, k.Changed, k.Deleted, k.Control, k.Members, k.Versions}
	keys = append(keys, l.deferredSets...)
	reply, err := l.redis.EvalList(ctx, statusScript, statusReplyLength, keys)
	if err != nil {
		return Status{}, err
	}
	return l.parseStatus(reply)
}

// parseStatus parses a reply of status.lua.
func (l *Ledger) parseStatus(reply []any) (Status, error) {
	// Each deferred set has a size and an oldest score. The waiting set comes first, then the held sets.
	const valuesPerSet = 2
	deferred, _ := reply[statusDeferred].([]any)
	if len(deferred) != valuesPerSet*len(l.deferredSets) {
		return Status{}, source.UnexpectedReply(reply)
	}
	waiting := deferred[:valuesPerSet]
	heldSets := deferred[valuesPerSet:]

	now := script.Number(reply[statusTime])
	status := Status{
		Dirty:    parseDirtyCount(now, reply[statusDirty], reply[statusOldestDirty]),
		Waiting:  parseDirtyCount(now, waiting[0], waiting[1]),
		Intake:   parseCount(reply[statusIntake]),
		Versions: parseCount(reply[statusVersions]),
		Parked:   parseCount(reply[statusParked]),
		Epoch:    script.Number(reply[statusEpoch]),
		Control:  parseControl(reply[statusTime], reply[statusControl]),
		Reports:  parseReports(now, reply[statusReports]),
	}
	for held := range slices.Chunk(heldSets, valuesPerSet) {
		status.Held = append(status.Held, parseDirtyCount(now, held[0], held[1]))
	}
	return status, nil
}

// parseDirtyCount describes a sorted set of marks. A score is the time at which the key became dirty, in
// microseconds.
func parseDirtyCount(now int64, size, oldestScore any) DirtyCount {
	count := DirtyCount{Keys: parseCount(size)}
	if since := script.Number(oldestScore); since > 0 {
		count.Oldest = ageAt(now, since)
	}
	return count
}

// ageAt returns the time between two timestamps in microseconds, or 0 if since is in the future.
func ageAt(now, since int64) time.Duration { return max(0, time.Duration(now-since)*time.Microsecond) }
