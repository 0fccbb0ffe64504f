package ledger

import (
	"context"
	"embed"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Lua has the scripts of the package.
//
//go:embed lua/*.lua
var Lua embed.FS

var (
	controlScript = script.New(script.Text(Lua, "control"))
	deletesScript = script.New(script.Text(Lua, "deletes"))
	digestScript  = script.New(script.Text(Lua, "digest"))
	forgetScript  = script.New(script.Text(Lua, "forget"))
	witnessScript = script.New(script.Text(Lua, "witness"))
	writtenScript = script.New(script.Text(Lua, "written"))
)

// A Ledger reads and writes the records of one job. It is safe for concurrent use.
type Ledger struct {
	Eval script.Eval
	Keys Keys
}

// Keys are the names of the job's keys that a Ledger uses.
type Keys struct {
	Dirty, Versions, Clock, Changed, Deleted, Parked, Waiting, Epoch, Control string

	Digests, Held func(table string) string
	Witness       func(slot uint16) string
}

// RecordedDeletes reports for each key whether its deletion is recorded and not yet flushed.
func (l *Ledger) RecordedDeletes(ctx context.Context, keys []string) ([]bool, error) {
	reply, err := l.Eval(ctx, deletesScript, []string{l.Keys.Versions, l.Keys.Deleted}, keys...)
	if err != nil {
		return nil, err
	}
	deleted, ok := script.Bools(reply, len(keys))
	if !ok {
		return nil, unexpected(reply)
	}
	return deleted, nil
}

// ForgetChanges removes the marks, digests and reasons for parking of keys of one table.
func (l *Ledger) ForgetChanges(ctx context.Context, table string, keys []string) error {
	k := &l.Keys
	records := []string{k.Versions, k.Parked, k.Digests(table), k.Changed, k.Deleted, k.Dirty, k.Waiting, k.Held(table)}
	for chunk := range slices.Chunk(keys, maxKeys) {
		if _, err := l.Eval(ctx, forgetScript, records, chunk...); err != nil {
			return err
		}
	}
	return nil
}

// maxKeys is how many keys go into one request that writes.
const maxKeys = 500

func unexpected(reply any) error {
	return fmt.Errorf("flush: unexpected reply from Redis: %v (%T)", reply, reply)
}
