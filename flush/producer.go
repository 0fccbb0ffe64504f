package flush

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

//go:embed lua/mark.lua
var markSource string

// markScript bypasses script.Text, so that it has the same text as the copies that applications run.
var markScript = script.New(markSource)

// MarkScript returns the Lua script that atomically writes a key and marks it as dirty, for use from any language.
// Run it with EVAL and the four keys from [Keys.Mark]. The script's header documents its arguments, and
// docs/guides/flush-changes.md#mark-keys-with-the-lua-script has examples.
func MarkScript() string { return markSource }

// A Producer writes Redis keys and marks them as dirty, atomically and in one round trip. It is safe for concurrent
// use.
type Producer struct {
	keys   Keys
	marker ledger.Marker
}

// NewProducer returns a producer for a job. The prefix must match the engine's, or no worker sees the marks. If
// empty, [lockkeeper.DefaultPrefix] is used. For an engine from [Open] without a Config.Prefix, pass
// cmp.Or(locks.Prefix(), lockkeeper.NoPrefix).
func NewProducer(conn lockkeeper.Conn, prefix, job string) (*Producer, error) {
	if conn == nil {
		return nil, errors.New("flush: nil Conn")
	}
	if err := checkJob(job); err != nil {
		return nil, err
	}
	return &Producer{marker: ledger.Marker{Conn: conn, Script: markScript}, keys: KeysOf(prefix, job)}, nil
}

// Set sets fields in the hash at key, and marks the key as dirty. Like HSET, it takes alternating field names and
// values, and leaves other fields unchanged.
func (p *Producer) Set(ctx context.Context, key string, fieldsAndValues ...string) error {
	if len(fieldsAndValues) == 0 || len(fieldsAndValues)%2 != 0 {
		return fmt.Errorf("flush: set %q: got %d arguments, but expected one or more field-value pairs",
			key, len(fieldsAndValues))
	}
	_, err := p.Do(ctx, key, "HSET", fieldsAndValues...)
	return err
}

// Delete deletes key and marks its row for deletion.
func (p *Producer) Delete(ctx context.Context, key string) error {
	_, err := p.Do(ctx, key, "DEL")
	return err
}

// Do runs a single-key write command, marks the key, and returns the command's reply. For example, Do(ctx,
// "player:7", "HINCRBY", "points", "10") increments a field. DEL, UNLINK and GETDEL mark the key as deleted, and
// other commands mark it as updated.
//
// After any error other than a [*lockkeeper.ReplyError], the command may have run. If it did, the key is marked.
//
// On Redis Cluster, key must have the job's hash tag, as in {players}:player:7. Otherwise nothing is written, and
// the error matches [ErrCluster]. If that hash slot is migrating, Do may wait for the migration to finish. It gives
// up when ctx is canceled, or after a minute if ctx has no deadline.
func (p *Producer) Do(ctx context.Context, key, command string, args ...string) (any, error) {
	if key == "" || command == "" {
		return nil, errors.New("flush: empty key or command")
	}
	if err := checkCommand(command, args); err != nil {
		return nil, err
	}

	reply, err := p.marker.RunCommand(ctx, p.keys.Mark(key), command, args)
	switch {
	case err == nil:
		return reply, nil
	case source.IsCrossSlot(err):
		return nil, p.crossSlotError(command, key)
	}
	return nil, fmt.Errorf("flush: %s %q: %w", command, key, err)
}

// crossSlotError explains that Redis Cluster can't mark a key outside the job's hash slot.
func (p *Producer) crossSlotError(command, key string) error {
	tag := core.HashTag(p.keys.Dirty)
	suggestedKey := "{" + tag + "}:" + key
	return fmt.Errorf("%w: %s %q: a producer can only change keys with the hash tag {%s}, such as %q. "+
		"Rename the key, or write it without the producer and give its mapping a scan",
		ErrCluster, command, key, tag, suggestedKey)
}

// multiKeyCommands are the commands that can change other keys than the first.
var multiKeyCommands = []string{
	"RENAME", "RENAMENX", "COPY", "MOVE", "SMOVE", "LMOVE", "BLMOVE", "RPOPLPUSH", "BRPOPLPUSH", "MSET", "MSETNX",
	"LMPOP", "ZMPOP", "BLMPOP", "BZMPOP", "BLPOP", "BRPOP", "BZPOPMIN", "BZPOPMAX", "BITOP",
}

// checkCommand refuses commands that change a second Redis key, because the script marks only the first as dirty.
func checkCommand(command string, args []string) error {
	command = strings.ToUpper(command)
	if modifiesOtherKeys(command, args) {
		return fmt.Errorf("flush: %s changes another key too, which would not be marked as dirty: "+
			"write one key at a time", command)
	}
	return nil
}

// modifiesOtherKeys reports whether an uppercase command can change more than its first key. args follow that key.
func modifiesOtherKeys(command string, args []string) bool {
	switch {
	case command == "DEL" || command == "UNLINK":
		return len(args) > 0
	case command == "SORT" || strings.HasPrefix(command, "GEORADIUS"):
		return slices.ContainsFunc(args, isStoreOption)
	}
	return slices.Contains(multiKeyCommands, command)
}

// isStoreOption reports whether arg looks like STORE or STOREDIST, which write the result to another key.
func isStoreOption(arg string) bool { return strings.HasPrefix(strings.ToUpper(arg), "STORE") }
