package take

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A Store keeps the positions and the parked entries of jobs, and knows all settings of a mapping.
type Store interface {
	CheckWrites(ctx context.Context, r *route.Route) error
	IsBusy(err error) bool
	ReadPositions(ctx context.Context, job string) (map[int]string, error)
	MovePositions(ctx context.Context, job string, moves []dialect.Move) error
	ListParked(ctx context.Context, job string, afterID int64, onlyWaiting bool) ([]dialect.ParkedEntry, error)
	CountParked(ctx context.Context, job string, afterID int64) (counts map[string]int, lastID int64, err error)
	ReadParked(ctx context.Context, job string, ids []int64) (entries []dialect.ParkedEntry, done int, err error)
}

// A Database is a Store with the functions of flush.Sink that a consumer needs.
type Database struct {
	Store
	Check   func(ctx context.Context) error
	Current func(ctx context.Context, job string) (sqlfence.Row, error)
}

// takeCommands read and remove each kind of item.
var takeCommands = map[string][]string{
	rows.String: {"GET", "DEL"}, rows.Hash: {"HMGET", "HLEN", "HDEL"}, rows.Field: {"HSCAN", "HMGET", "HDEL"},
	rows.Set: {"SSCAN", "SISMEMBER", "SREM"}, rows.SortedSet: {"ZSCAN", "ZSCORE", "ZREM"}, rows.List: {"LLEN", "LRANGE", "LTRIM"},
	rows.Stream: {"XINFO", "XRANGE", "XLEN", "XPENDING", "XGROUP", "XACK", "XTRIM of Redis 6.2 or later"},
}

// subtractCommands read each kind of counter, and leave it at 0.
var subtractCommands = map[string][]string{
	rows.String: {"GET", "SET"}, rows.Hash: {"HMGET", "HINCRBYFLOAT"}, rows.Field: {"HSCAN", "HMGET", "HINCRBYFLOAT"},
	rows.SortedSet: {"ZSCAN", "ZSCORE", "ZADD"},
}

// listCommands names the commands with which the items of a mapping are taken.
func listCommands(m *rows.Mapper) string {
	if m.IsWhole && m.Type == rows.Hash {
		return "HGETALL, DEL"
	}
	if m.KeepsKeys {
		return strings.Join(subtractCommands[m.Kind()], ", ")
	}
	return strings.Join(takeCommands[m.Kind()], ", ")
}

// errCheckIsSlow means that the database answers, but not about a mapping. Probably its table is locked.
var errCheckIsSlow = errors.New("the check of a mapping takes too long")

// findFault returns why nothing may be taken for a mapping. err says that a server can't be asked, or is errCheckIsSlow
// after the time of patience.
func findFault(ctx context.Context, j *job.Job, db Database, r *route.Route, patience time.Duration) (fault, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience+job.WriteTimeout)
	defer cancel()
	first, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if refusal := db.CheckWrites(first, r); refusal != nil {
		isSlow := first.Err() != nil || db.IsBusy(refusal)
		if err := db.Check(ctx); err != nil {
			return nil, err
		}
		if isSlow {
			return nil, errCheckIsSlow
		}
		if fault := db.CheckWrites(ctx, r); fault != nil { // the first error may have been a lost connection
			return fault, nil
		}
	}
	fault, err = FindEviction(ctx, j)
	if fault != nil || err != nil {
		return fault, err
	}
	_, err = j.Ledger.ConfirmStagingLogs(ctx, []ledger.StagedRef{{Slot: source.OwnSlot}})
	return j.Redis.MissingWaitRight(), err
}

// FindEviction is the part of findFault that asks for the eviction policy. It writes nothing.
func FindEviction(ctx context.Context, j *job.Job) (fault, err error) {
	slots, err := sampleSlots(ctx, j, 0)
	if err != nil {
		return nil, err
	}
	faults, err := source.AskEach(slots, func(slot int) (fault, err error) {
		eviction, isTold, err := j.Ledger.ReadEviction(ctx, slot)
		switch {
		case err != nil:
			return nil, err
		case eviction.LosesAnyKey():
			return fmt.Errorf("with maxmemory-policy %s, Redis could evict entries that are taken and not yet written: set it to noeviction or to a volatile policy", eviction.Policy), nil
		case !isTold:
			eviction = j.Redis.AskEviction(ctx)
		}
		warnOfEviction(j, eviction)
		return nil, nil
	})
	return cmp.Or(faults...), err
}

// warnOfEviction warns once of a policy that is not known to spare taken entries. It is no fault, because jobs of
// earlier releases run on such servers.
func warnOfEviction(j *job.Job, eviction flushstate.Eviction) {
	isUnknown := eviction.Scope == flushstate.EvictsUnknown && eviction.Policy != ""
	if isUnknown || eviction.LosesAnyKey() {
		j.WarnOnce("", "Redis may evict entries that are taken and not yet written; turn eviction off", "policy", eviction.Policy)
	}
}

// sampleSlots returns the job's own slot, those of the fixed keys that are taken, and on a cluster a few that follow
// after one.
func sampleSlots(ctx context.Context, j *job.Job, after uint16) ([]int, error) {
	slots := []int{source.OwnSlot}
	if isRemote, err := j.Redis.HasRemoteKeys(ctx); !isRemote {
		return slots, err
	}
	for _, r := range j.Routes {
		if r.Take && r.Mapper.Keys.IsFixed() {
			slots = append(slots, j.Redis.SlotOf(r.Mapper.Keys.Key(nil)))
		}
	}
	spread := lists.Map(ledger.SpreadSlots(after, 16), func(slot uint16) int { return int(slot) })
	return append(slots, spread...), nil
}

// readAllStagingLogs returns all slots that can have staged batches, and their staging logs. Those with a position count
// even if no mapping has keys there now.
func readAllStagingLogs(ctx context.Context, j *job.Job, positions map[int]batch.Position) (slots []int, found []ledger.StagingLog, err error) {
	isRemote, err := j.Redis.HasRemoteKeys(ctx)
	if err != nil {
		return nil, nil, err
	}
	slots = []int{source.OwnSlot}
	for slot := range script.Slots {
		if _, wasUsed := positions[slot]; isRemote || wasUsed {
			slots = append(slots, slot)
		}
	}
	found, err = j.Ledger.ReadStagingLogs(ctx, slots)
	return slots, found, err
}

// HasStaged reports whether Redis has items that are taken, and may not be written yet.
func HasStaged(ctx context.Context, j *job.Job) (bool, error) {
	_, stagingLogs, err := readAllStagingLogs(ctx, j, nil)
	return slices.ContainsFunc(stagingLogs, func(c ledger.StagingLog) bool { return len(c) > 1 }), err
}

// HasEntries reports whether a job has taken entries that are not in their rows: in staged batches, or in lockkeeper_parked.
func HasEntries(ctx context.Context, j *job.Job, c ledger.Control) (bool, error) {
	if !c.HasTaken() {
		return false, nil
	}
	hasParked := c.EntryCount().Text() != ""
	errFound := errors.New("one entry is enough")
	err := j.Ledger.EachParked(ctx, func(list []ledger.Parked) error {
		hasParked = hasParked || slices.ContainsFunc(list, func(p ledger.Parked) bool { return p.Kind == ledger.TakenEntry })
		if hasParked {
			return errFound
		}
		return nil
	})
	switch {
	case hasParked:
		return true, nil
	case err != nil:
		return false, err
	}
	return HasStaged(ctx, j)
}
