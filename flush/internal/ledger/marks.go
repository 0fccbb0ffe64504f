package ledger

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var (
	touchScript  = loadScript("touch")
	forgetScript = loadScript("forget")
)

// The operations that a mark can record. touch.lua marks an update only if the key exists, and a delete only
// if it doesn't. The forced operations mark the key either way.
const (
	opUpdate = "U"
	opDelete = "D"

	opForceUpdate = "u"
	opForceDelete = "d"
)

// A Mark records that a key is dirty.
type Mark struct {
	Key string

	// Version is a number followed by the operation:
	//
	//	"42U"   an update
	//	"42D"   a delete
	//	"42DU"  a delete, but intake.lua couldn't check whether the key exists again
	//	"042U"  a leading zero means that a worker marked the key, not the application
	//	""      marked without a version, which counts as an update
	Version string

	// HasParkedDelete is set by AddParkedState if an earlier delete of the key is parked.
	HasParkedDelete bool
}

// IsDelete reports whether the mark records a delete, which includes "DU".
func (m Mark) IsDelete() bool { return m.HasParkedDelete || strings.Contains(m.Version, opDelete) }

// IsFromApplication reports whether the application itself has marked the key.
func (m Mark) IsFromApplication() bool { return m.Version != "" && m.Version[0] != '0' }

// noMapping is the mapping name to pass to markKeys for operations that don't touch digests.
const noMapping = ""

// MarkChanged marks keys as dirty, skipping any that don't exist. It returns the number of new marks.
func (l *Ledger) MarkChanged(ctx context.Context, keys []string) (int, error) {
	return l.markKeys(ctx, noMapping, keys, slices.Repeat([]string{opUpdate}, len(keys)))
}

// MarkDeleted marks a mapping's keys as deleted, skipping any that exist. It returns the number of new marks.
func (l *Ledger) MarkDeleted(ctx context.Context, mappingName string, keys []string) (int, error) {
	return l.markKeys(ctx, mappingName, keys, slices.Repeat([]string{opDelete}, len(keys)))
}

// markKeys marks keys[i] with the operation ops[i], and returns the number of new marks. mappingName is needed
// only for opDelete, which also removes the key's digest.
func (l *Ledger) markKeys(ctx context.Context, mappingName string, keys, ops []string) (int, error) {
	marked := 0
	remainingOps := ops
	err := l.redis.EachRun(ctx, keys, func(run source.KeyRun) error {
		runOps := remainingOps[:run.KeyCount()]
		remainingOps = remainingOps[len(runOps):]

		scriptKeys := append(l.digestKeys(mappingName), run.Local...)
		reply, err := l.redis.Eval(ctx, touchScript, scriptKeys, touchArgs(run, runOps)...)
		if err != nil {
			return err
		}
		marked += parseCount(reply)
		return nil
	})
	return marked, err
}

// touchArgs returns the ARGV of touch.lua. For example, to update user:7 and delete user:8:
//
//	U D                    local keys: they are in KEYS, so the script checks whether they exist
//	user:7 1 U user:8 0 D  remote keys: they are in other hash slots, so 1 or 0 says whether they exist
func touchArgs(run source.KeyRun, ops []string) []string {
	if len(run.Local) > 0 {
		return slices.Clone(ops)
	}

	var args []string
	for i, op := range ops {
		key, exists := run.RemoteArgs[2*i], run.RemoteArgs[2*i+1]
		args = append(args, key, exists, op)
	}
	return args
}

// ForgetChanges removes the marks, digests and parked records of some keys of one mapping.
func (l *Ledger) ForgetChanges(ctx context.Context, mappingName string, keys []string) error {
	k := &l.keys
	records := []string{
		k.Versions, k.Parked, k.Digests(mappingName), // hashes
		k.Changed, k.Deleted, // sets
		k.Dirty, k.Waiting, k.Held(mappingName), // sorted sets
	}
	var noCommonArgs []string
	_, err := l.evalInChunks(ctx, forgetScript, records, noCommonArgs, keys, source.MaxKeys)
	return err
}

var markedScript = loadScript("marked")

// A KeyState is what Redis knows about a key, besides its value.
type KeyState struct {
	Exists bool
	Marked bool // it has changed, and is not flushed yet
	Parked bool
}

// The flags that marked.lua returns for each key.
const (
	keyExists = 1 << iota
	keyMarked
	keyParked
)

// KeyStates returns the state of each key.
func (l *Ledger) KeyStates(ctx context.Context, keys []string) ([]KeyState, error) {
	k := &l.keys
	states := make([]KeyState, 0, len(keys))
	err := l.redis.EachRun(ctx, keys, func(run source.KeyRun) error {
		scriptKeys := append([]string{k.Dirty, k.Versions, k.Parked, k.Changed, k.Deleted}, run.Local...)
		replies, err := l.redis.EvalList(ctx, markedScript, run.KeyCount(), scriptKeys, run.RemoteArgs...)
		if err != nil {
			return err
		}
		for _, reply := range replies {
			flags := script.Number(reply)
			states = append(states, KeyState{
				Exists: flags&keyExists != 0,
				Marked: flags&keyMarked != 0,
				Parked: flags&keyParked != 0,
			})
		}
		return nil
	})
	return states, err
}

var existsScript = loadScript("exists")

// KeysExist reports whether each key exists. It costs less than KeyStates.
func (l *Ledger) KeysExist(ctx context.Context, keys []string) ([]bool, error) {
	exist := make([]bool, 0, len(keys))
	err := l.redis.EachRun(ctx, keys, func(run source.KeyRun) error {
		for pair := range slices.Chunk(run.RemoteArgs, 2) {
			exist = append(exist, pair[1] == "1")
		}
		if len(run.Local) == 0 {
			return nil
		}

		replies, err := l.redis.EvalList(ctx, existsScript, len(run.Local), run.Local)
		if err != nil {
			return err
		}
		for _, reply := range replies {
			exist = append(exist, script.Number(reply) == 1)
		}
		return nil
	})
	return exist, err
}

var deletesScript = loadScript("deletes")

// RecordedDeletes reports for each key whether its deletion is recorded and not yet flushed.
func (l *Ledger) RecordedDeletes(ctx context.Context, keys []string) ([]bool, error) {
	const argsPerKey = 1
	scriptKeys := []string{l.keys.Versions, l.keys.Deleted}
	return l.evalBools(ctx, deletesScript, scriptKeys, nil, keys, argsPerKey, source.MaxBulkKeys)
}

// WasEverMarked reports whether anyone, including a worker, has ever marked one of the job's keys.
func (l *Ledger) WasEverMarked(ctx context.Context) (bool, error) {
	replies, err := l.redis.CommandEach(ctx, "EXISTS", []string{l.keys.Clock})
	return err == nil && script.Number(replies[0]) == 1, err
}

// HasApplicationMarks reports whether a dirty key that satisfies matches was marked by the application.
func (l *Ledger) HasApplicationMarks(ctx context.Context, matches func(key string) bool) (bool, error) {
	// Returning an error is the only way to end the scan early.
	errFound := errors.New("one mark is enough")
	err := l.scanHash(ctx, l.keys.Versions, func(keys, versions []string) error {
		for i, version := range versions {
			mark := Mark{Version: version}
			if mark.IsFromApplication() && matches(keys[i]) {
				return errFound
			}
		}
		return nil
	})
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}

// A Marker atomically modifies application keys and marks them as dirty. It is safe for concurrent use.
type Marker struct {
	Conn    script.Runner
	Script  *script.Script // mark.lua, which is in package flush because applications use it too
	dialect script.ShebangSupport
}

// The retry policy for writes to a migrating slot. The delay grows in proportion to the time already waited.
const (
	minMoveDelay = 5 * time.Millisecond
	maxMoveDelay = 250 * time.Millisecond
	maxMoveWait  = time.Minute // in total, if the context has no deadline
)

// RunCommand runs a write command and returns its reply. keys are the script's KEYS. It retries requests that
// Redis rejects because the slot is migrating.
func (m *Marker) RunCommand(ctx context.Context, keys []string, command string, args []string) (any, error) {
	scriptArgs := append([]string{operationOf(command), command}, args...)

	began := time.Now()
	for {
		reply, err := m.Script.Run(ctx, m.Conn, &m.dialect, keys, scriptArgs)
		if !script.IsSlotMoving(err) {
			return reply, err
		}

		waited := time.Since(began)
		_, hasDeadline := ctx.Deadline()
		if !hasDeadline && waited >= maxMoveWait {
			return nil, err
		}

		delay := min(minMoveDelay+waited/4, maxMoveDelay)
		if cause := backoff.Sleep(ctx, delay, nil); cause != nil {
			return nil, fmt.Errorf("%w: %w", cause, err)
		}
	}
}

// operationOf returns the operation that a mark records for a Redis write command.
func operationOf(command string) string {
	switch strings.ToUpper(command) {
	case "DEL", "UNLINK", "GETDEL":
		return opDelete
	default:
		return opUpdate
	}
}
