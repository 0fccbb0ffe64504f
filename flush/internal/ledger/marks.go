package ledger

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var (
	touchScript    = loadScript("touch")
	markedScript   = loadScript("marked")
	reportedScript = loadScript("reported")
	deletesScript  = loadScript("deletes")
	forgetScript   = loadScript("forget")
	rewindScript   = loadScript("rewind")
)

// The operations that a mark can record. In lower case, touch.lua marks a key whether it exists or not.
const (
	opUpdate = "U"
	opDelete = "D"
)

// A Mark says that a key has changed.
type Mark struct {
	Key             string
	Version         string // with U or D; "" for a key that was marked without a version, which counts as a new value
	HasParkedDelete bool   // an earlier delete of the key is parked, see InheritParkedDeletes
}

// IsDelete reports whether the mark records a delete, with D or with DU of intake.lua.
func (m Mark) IsDelete() bool { return m.HasParkedDelete || strings.Contains(m.Version, opDelete) }

// IsOfApplication reports whether the application itself has marked the key. The versions of a worker's marks begin with 0.
func (m Mark) IsOfApplication() bool { return m.Version != "" && m.Version[0] != '0' }

// A Marker changes keys of the application and marks them, in one step. It is safe for concurrent use.
type Marker struct {
	Conn    script.Runner
	Script  *script.Script // mark.lua, which is in package flush because applications use it too
	dialect script.Dialect
}

// maxMoveWait is how long a write without a deadline waits for the end of a slot's move.
const maxMoveWait = time.Minute

// RunCommand runs a write command, and returns its reply. keys are those of the script. It repeats a request
// that Redis has not run because the slot moves.
func (m *Marker) RunCommand(ctx context.Context, keys []string, command string, args []string) (any, error) {
	op := opUpdate
	switch strings.ToUpper(command) {
	case "DEL", "UNLINK", "GETDEL":
		op = opDelete
	}
	args = append([]string{op, command}, args...)
	for began := time.Now(); ; {
		reply, err := m.Script.Run(ctx, m.Conn, &m.dialect, keys, args)
		if !script.IsSlotMoving(err) {
			return reply, err
		}
		waited := time.Since(began)
		if _, hasDeadline := ctx.Deadline(); !hasDeadline && waited >= maxMoveWait {
			return nil, err
		}
		if cause := backoff.Sleep(ctx, min(5*time.Millisecond+waited/4, 250*time.Millisecond), nil); cause != nil {
			return nil, fmt.Errorf("%w: %w", cause, err)
		}
	}
}

// MarkChanged marks those of the keys that exist, and returns how many had no mark.
func (l *Ledger) MarkChanged(ctx context.Context, keys []string) (int, error) {
	return l.markKeys(ctx, "", keys, slices.Repeat([]string{opUpdate}, len(keys)))
}

// MarkDeleted marks those keys of a table as deleted that do not exist, and returns how many had no mark.
func (l *Ledger) MarkDeleted(ctx context.Context, table string, keys []string) (int, error) {
	return l.markKeys(ctx, table, keys, slices.Repeat([]string{opDelete}, len(keys)))
}

// markKeys marks keys, each with an operation of touch.lua. Only opDelete needs the table, to remove the digest.
func (l *Ledger) markKeys(ctx context.Context, table string, keys, ops []string) (marked int, err error) {
	err = l.redis.EachRun(ctx, keys, func(local, remote []string) error {
		args := slices.Clone(ops[:len(local)])
		for i := range len(remote) / 2 {
			args = append(args, remote[2*i], remote[2*i+1], ops[i])
		}
		reply, err := l.redis.Eval(ctx, touchScript, append(l.digestKeys(table), local...), args...)
		marked, ops = marked+parseCount(reply), ops[len(local)+len(remote)/2:]
		return err
	})
	return marked, err
}

// A GonePolicy says what MarkReported does with a key that has a digest, and does not exist.
type GonePolicy string

// The policies, as reported.lua takes them.
const (
	IgnoreGone GonePolicy = "ignore"
	ReturnGone GonePolicy = "return"
	MarkGone   GonePolicy = "mark"
)

// Reported is the result of MarkReported.
type Reported struct {
	Marked int
	Gone   []string // with ReturnGone
	Known  int      // how many keys of the table have a digest
}

// MarkReported gives a new version to those keys of a table that exist.
func (l *Ledger) MarkReported(ctx context.Context, table string, keys []string, policy GonePolicy) (result Reported, err error) {
	err = l.redis.EachRun(ctx, keys, func(local, remote []string) error {
		v, err := l.redis.EvalList(ctx, reportedScript, 3, append(l.digestKeys(table), local...), append([]string{string(policy)}, remote...)...)
		if err == nil {
			result = Reported{result.Marked + parseCount(v[0]), append(result.Gone, script.Texts(v[2])...), parseCount(v[1])}
		}
		return err
	})
	return result, err
}

// A KeyState is what Redis knows about a key, besides its value.
type KeyState struct {
	Exists bool
	Marked bool // it has changed, and is not flushed yet
	Parked bool
}

// KeyStates returns the state of each key.
func (l *Ledger) KeyStates(ctx context.Context, keys []string) ([]KeyState, error) {
	k := &l.keys
	states := make([]KeyState, 0, len(keys))
	err := l.redis.EachRun(ctx, keys, func(local, remote []string) error {
		keys := append([]string{k.Dirty, k.Versions, k.Parked, k.Changed, k.Deleted}, local...)
		replies, err := l.redis.EvalList(ctx, markedScript, len(local)+len(remote)/2, keys, remote...)
		for _, reply := range replies {
			bits := script.Number(reply)
			states = append(states, KeyState{Exists: bits&1 != 0, Marked: bits&2 != 0, Parked: bits&4 != 0})
		}
		return err
	})
	return states, err
}

// HasMarksOfApplication reports whether the application itself has marked a key that is not flushed.
func (l *Ledger) HasMarksOfApplication(ctx context.Context) (bool, error) {
	errFound := errors.New("one mark is enough")
	err := l.scanHash(ctx, l.keys.Versions, func(_, versions []string) error {
		if slices.ContainsFunc(versions, func(version string) bool { return Mark{Version: version}.IsOfApplication() }) {
			return errFound
		}
		return nil
	})
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}

// RecordedDeletes reports for each key whether its deletion is recorded and not yet flushed.
func (l *Ledger) RecordedDeletes(ctx context.Context, keys []string) ([]bool, error) {
	return l.askEachKey(ctx, deletesScript, []string{l.keys.Versions, l.keys.Deleted}, nil, keys, 1, source.MaxBulkKeys)
}

// ForgetChanges removes the marks, digests and reasons for parking of keys of one table.
func (l *Ledger) ForgetChanges(ctx context.Context, table string, keys []string) error {
	k := &l.keys
	records := []string{k.Versions, k.Parked, k.Digests(table), k.Changed, k.Deleted, k.Dirty, k.Waiting, k.Held(table)}
	_, err := l.evalInParts(ctx, forgetScript, records, nil, keys, source.MaxKeys)
	return err
}

// Cursors returns the cursors of the job's streams.
func (l *Ledger) Cursors() source.Cursors {
	return source.Cursors{Hash: l.keys.Cursors, Read: func(ctx context.Context, stream string) (string, error) {
		ids, err := l.getFields(ctx, l.keys.Cursors, stream)
		if err != nil {
			return "", err
		}
		return script.Texts(ids)[0], nil
	}}
}

// A Position is an entry of a stream. The ID "" stands for the first entry.
type Position struct{ Stream, ID string }

// RewindStreams moves cursors back, so that the worker reads streams again from these entries on.
func (l *Ledger) RewindStreams(ctx context.Context, from ...Position) error {
	if len(from) == 0 {
		return nil
	}
	args := make([]string, 0, 2*len(from))
	for _, p := range from {
		args = append(args, p.Stream, rows.IDBefore(cmp.Or(p.ID, "0-1")))
	}
	_, err := l.redis.Eval(ctx, rewindScript, []string{l.keys.Cursors}, args...)
	return err
}
