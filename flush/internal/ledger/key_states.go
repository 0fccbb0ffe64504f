package ledger

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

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
	err := l.eachKeyRun(ctx, keys, func(run keyRun) error {
		scriptKeys := append([]string{k.Dirty, k.Versions, k.Parked, k.Changed, k.Deleted}, run.local...)
		replies, err := l.redis.EvalList(ctx, markedScript, run.keyCount(), scriptKeys, run.remoteArgs...)
		if err != nil {
			return err
		}
		for _, reply := range replies {
			states = append(states, parseKeyState(reply))
		}
		return nil
	})
	return states, err
}

func parseKeyState(reply any) KeyState {
	flags := script.Number(reply)
	return KeyState{
		Exists: flags&keyExists != 0,
		Marked: flags&keyMarked != 0,
		Parked: flags&keyParked != 0,
	}
}

var deletesScript = loadScript("deletes")

// RecordedDeletes reports for each key whether its deletion is recorded and not yet flushed.
func (l *Ledger) RecordedDeletes(ctx context.Context, keys []string) ([]bool, error) {
	const argsPerKey = 1
	scriptKeys := []string{l.keys.Versions, l.keys.Deleted}
	return l.evalBools(ctx, deletesScript, scriptKeys, nil, keys, argsPerKey, source.MaxBulkKeys)
}

// HasApplicationMarks reports whether the application itself has marked a key that is not flushed.
func (l *Ledger) HasApplicationMarks(ctx context.Context) (bool, error) {
	// Returning an error is the only way to end the scan early.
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
