package ledger

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var (
	touchScript    = loadScript("touch")
	markedScript   = loadScript("marked")
	reportedScript = loadScript("reported")
	deletesScript  = loadScript("deletes")
	forgetScript   = loadScript("forget")
)

// The operations that a mark can record. touch.lua marks an update only if the key exists, and a delete only if it
// doesn't. The forced operations mark the key either way.
const (
	opUpdate = "U"
	opDelete = "D"

	opForceUpdate = "u"
	opForceDelete = "d"
)

// A Mark records that a key is dirty.
type Mark struct {
	Key             string
	Version         string // includes opUpdate or opDelete; "" for a key marked without a version, which counts as an update
	HasParkedDelete bool   // an earlier delete of the key is parked, see AddParkedState
}

// IsDelete reports whether the mark records a delete. That includes the operation "DU", which intake.lua records for a
// deleted key if it can't check whether the key exists again.
func (m Mark) IsDelete() bool { return m.HasParkedDelete || strings.Contains(m.Version, opDelete) }

// IsFromApplication reports whether the application itself has marked the key. The versions of a worker's marks begin with 0.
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

// markKeys marks keys[i] with the operation ops[i], and returns the number of new marks. mappingName is needed only for
// opDelete, which also removes the key's digest.
func (l *Ledger) markKeys(ctx context.Context, mappingName string, keys, ops []string) (marked int, err error) {
	err = l.redis.EachRun(ctx, keys, func(local, remote []string) error {
		// Each call has either local keys, which the script can access, or remote keys, which are elsewhere in a cluster.
		// It never has both, so their operations start at ops[0] in either case.
		args := slices.Clone(ops[:len(local)])
		remoteCount := len(remote) / 2 // each remote key is followed by whether it exists
		for i := range remoteCount {
			key := remote[2*i]
			exists := remote[2*i+1]
			args = append(args, key, exists, ops[i])
		}
		reply, err := l.redis.Eval(ctx, touchScript, append(l.digestKeys(mappingName), local...), args...)
		if err != nil {
			return err
		}
		marked += parseCount(reply)
		ops = ops[len(local)+remoteCount:]
		return nil
	})
	return marked, err
}

// A GonePolicy says what MarkReported does with a key that is gone: it has a digest, but no longer exists.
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
	Known  int      // how many keys of the mapping have a digest
}

// The layout of the reply of reported.lua.
const (
	reportedMarked = iota
	reportedKnown
	reportedGone
	reportedReplyLength
)

// MarkReported marks the keys that change capture has reported for a mapping. Those that exist get a new version, and
// policy decides what happens to the rest.
func (l *Ledger) MarkReported(ctx context.Context, mappingName string, keys []string, policy GonePolicy) (result Reported, err error) {
	err = l.redis.EachRun(ctx, keys, func(local, remote []string) error {
		args := append([]string{string(policy)}, remote...)
		reply, err := l.redis.EvalList(ctx, reportedScript, reportedReplyLength, append(l.digestKeys(mappingName), local...), args...)
		if err != nil {
			return err
		}
		result.Marked += parseCount(reply[reportedMarked])
		result.Known = parseCount(reply[reportedKnown])
		result.Gone = append(result.Gone, script.Texts(reply[reportedGone])...)
		return nil
	})
	return result, err
}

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
	err := l.redis.EachRun(ctx, keys, func(local, remote []string) error {
		scriptKeys := append([]string{k.Dirty, k.Versions, k.Parked, k.Changed, k.Deleted}, local...)
		keyCount := len(local) + len(remote)/2 // each remote key is followed by whether it exists
		replies, err := l.redis.EvalList(ctx, markedScript, keyCount, scriptKeys, remote...)
		if err != nil {
			return err
		}
		for _, reply := range replies {
			flags := script.Number(reply)
			states = append(states, KeyState{Exists: flags&keyExists != 0, Marked: flags&keyMarked != 0, Parked: flags&keyParked != 0})
		}
		return nil
	})
	return states, err
}

// HasApplicationMarks reports whether the application itself has marked a key that is not flushed.
func (l *Ledger) HasApplicationMarks(ctx context.Context) (bool, error) {
	errFound := errors.New("one mark is enough")
	err := l.scanHash(ctx, l.keys.Versions, func(_, versions []string) error {
		for _, version := range versions {
			mark := Mark{Version: version}
			if mark.IsFromApplication() {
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

// RecordedDeletes reports for each key whether its deletion is recorded and not yet flushed.
func (l *Ledger) RecordedDeletes(ctx context.Context, keys []string) ([]bool, error) {
	const argsPerKey = 1
	return l.evalBools(ctx, deletesScript, []string{l.keys.Versions, l.keys.Deleted}, nil, keys, argsPerKey, source.MaxBulkKeys)
}

// ForgetChanges removes the marks, digests and parked records of some keys of one mapping.
func (l *Ledger) ForgetChanges(ctx context.Context, mappingName string, keys []string) error {
	k := &l.keys
	records := []string{k.Versions, k.Parked, k.Digests(mappingName), k.Changed, k.Deleted, k.Dirty, k.Waiting, k.Held(mappingName)}
	_, err := l.evalInChunks(ctx, forgetScript, records, nil, keys, source.MaxKeys)
	return err
}
