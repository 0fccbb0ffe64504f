package source

import (
	"context"
	"crypto/rand"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A load recreates Redis keys from rows. Small keys are written several to a request (restoreSmall). A key that is too large
// for one request is built under a temporary name and then renamed (restoreLarge).

var (
	restoreScript = loadScript("restore")
	stageScript   = loadScript("stage")
)

// createCommands maps each key type to the command that creates such a key.
var createCommands = map[string]string{
	rows.Hash:      "HSET",
	rows.String:    "SET",
	rows.Set:       "SADD",
	rows.List:      "RPUSH",
	rows.SortedSet: "ZADD",
}

// A restoreMode tells restore.lua and stage.lua which keys they may write.
type restoreMode string

const (
	restoreAll           restoreMode = "replace" // every key
	restoreMissing       restoreMode = "create"  // keys that don't exist
	restoreUnlessDeleted restoreMode = "guard"   // keys that don't exist, unless the application deleted them
)

// A Restorer creates the keys of one mapping. Each key appears whole or not at all. The fields of a hash that are
// not mapped are never replaced.
type Restorer struct {
	Redis  *Redis
	Mapper *rows.Mapper
	TTL    time.Duration // 0 sets none

	// DeleteRecords names the job's "versions" and "deleted" keys. They prevent a local key that the application has just
	// deleted from being recreated.
	DeleteRecords []string
}

// A Key is a key to restore.
type Key struct {
	name string
	args []string // what follows the key name in the command that creates it; empty if the key has no value
}

// NewKey prepares a key for Restore.
func (r *Restorer) NewKey(name string, v *rows.Value) Key {
	switch {
	case v.Type == rows.Hash && !r.Mapper.ReadsAllFields:
		return Key{name: name, args: r.fieldValuePairs(v)}
	case v.Type == rows.SortedSet:
		return Key{name: name, args: scoreMemberPairs(v)}
	default:
		return Key{name: name, args: v.Texts}
	}
}

// fieldValuePairs returns the arguments of HSET for the mapped fields that have a value.
func (r *Restorer) fieldValuePairs(hash *rows.Value) []string {
	pairs := make([]string, 0, 2*len(hash.Texts))
	for i, field := range r.Mapper.Fields {
		isDuplicate := slices.Contains(r.Mapper.Fields[:i], field)
		if hash.Has(i) && !isDuplicate {
			pairs = append(pairs, field, hash.Texts[i])
		}
	}
	return pairs
}

// scoreMemberPairs returns the arguments of ZADD, which takes the score first. A Value has the member first.
func scoreMemberPairs(sortedSet *rows.Value) []string {
	pairs := slices.Clone(sortedSet.Texts)
	for pair := range slices.Chunk(pairs, 2) {
		slices.Reverse(pair)
	}
	return pairs
}

// Restore creates the keys that do not exist, and with replace also replaces the others. It reports for each
// key whether it has written it.
func (r *Restorer) Restore(ctx context.Context, keys []Key, replace bool) ([]bool, error) {
	if err := r.Redis.detectLayout(ctx); err != nil {
		return nil, err
	}

	// Only the script for a local key can look it up in DeleteRecords.
	localMode := restoreUnlessDeleted
	remoteMode := restoreMissing
	if replace {
		localMode = restoreAll
		remoteMode = restoreAll
	}

	nameOf := func(key Key) string { return key.name }
	restoreLocal := func(local []Key) ([]bool, error) { return r.restoreInSlot(ctx, local, localMode) }
	restoreRemote := func(remote []Key) ([]bool, error) { return r.restoreEach(ctx, remote, remoteMode) }
	return mapByLocality(r.Redis, keys, nameOf, restoreLocal, restoreRemote)
}

// restoreEach restores keys separately, so they may be in different slots.
func (r *Restorer) restoreEach(ctx context.Context, keys []Key, mode restoreMode) ([]bool, error) {
	written, err := MapConcurrently(keys, func(key Key) ([]bool, error) {
		return r.restoreInSlot(ctx, []Key{key}, mode)
	})
	if err != nil {
		return nil, err
	}
	return slices.Concat(written...), nil
}

// restoreInSlot restores keys that one script can access together, in as many requests as needed.
func (r *Restorer) restoreInSlot(ctx context.Context, keys []Key, mode restoreMode) ([]bool, error) {
	written := make([]bool, 0, len(keys))
	for len(keys) > 0 {
		if r.isLarge(keys[0]) {
			isWritten, err := r.restoreLarge(ctx, keys[0], mode)
			if err != nil {
				return nil, err
			}
			written = append(written, isWritten)
			keys = keys[1:]
			continue
		}

		results, err := r.restoreSmall(ctx, keys, mode)
		if err != nil {
			return nil, err
		}
		written = append(written, results...)
		keys = keys[len(results):]
	}
	return written, nil
}

// isLarge reports whether a key has too many elements for one request.
func (r *Restorer) isLarge(key Key) bool {
	if r.Mapper.Type == rows.Hash && !r.Mapper.ReadsAllFields {
		return false // restoreLarge replaces the whole key, which would delete the unmapped fields
	}
	return fittingArgs(key.args) < len(key.args)
}

// fittingArgs returns how many of the first arguments go into one request. It only cuts at an even index, which
// keeps each field with its value and each score with its member.
func fittingArgs(args []string) int {
	bytes := 0
	for i, arg := range args {
		isFull := i >= maxArgs || bytes > MaxScriptBytes
		startsPair := i%2 == 0
		if isFull && startsPair {
			return i
		}
		bytes += len(arg)
	}
	return len(args)
}

// restoreSmall restores as many of the first keys as fit into one request.
func (r *Restorer) restoreSmall(ctx context.Context, keys []Key, mode restoreMode) ([]bool, error) {
	call := r.packSmallKeys(keys)
	reply, err := r.runWriteScript(ctx, restoreScript, mode, call)
	if err != nil {
		return nil, err
	}

	written, ok := script.Bools(reply, len(call.Keys))
	if !ok {
		return nil, UnexpectedReply(reply)
	}
	return written, nil
}

// packSmallKeys builds a call of restore.lua with the first key, and as many of the following ones as fit.
// Its arguments are the hash fields to replace, and then the command arguments of each key.
func (r *Restorer) packSmallKeys(keys []Key) Call {
	replacedFields := r.Mapper.Fields
	if r.Mapper.ReadsAllFields {
		// Without a list of fields, the script replaces the whole hash.
		replacedFields = nil
	}
	call := Call{Args: appendWithLength(nil, replacedFields)}

	bytes := 0
	for i, key := range lists.Head(keys, MaxKeys) {
		isFull := len(call.Args)+len(key.args) > maxArgs || bytes > MaxScriptBytes
		if i > 0 && (isFull || r.isLarge(key)) {
			break
		}

		call.Keys = append(call.Keys, key.name)
		call.Args = appendWithLength(call.Args, key.args)
		for _, arg := range key.args {
			bytes += len(arg)
		}
	}
	return call
}

// appendWithLength appends a list in the form that restore.lua expects: {"a", "b"} becomes "2", "a", "b".
func appendWithLength(args, texts []string) []string {
	args = append(args, strconv.Itoa(len(texts)))
	return append(args, texts...)
}

// restoreLarge restores one key. It builds the value under a temporary name in several requests, and then renames
// it, so that the application never sees a partial value.
func (r *Restorer) restoreLarge(ctx context.Context, key Key, mode restoreMode) (isWritten bool, err error) {
	// RENAME needs both keys in one slot.
	tempName := r.Redis.KeyInSlot(script.Slot(key.name), "lk-load:"+rand.Text())
	names := []string{key.name, tempName}

	// stage.lua renames the key at the "last" step. At every step but the "first", it fails if the temporary key has
	// disappeared. A large key has at least two chunks, so the first step is never the last.
	step := "first"
	unsent := key.args
	for len(unsent) > 0 {
		chunk := unsent[:fittingArgs(unsent)]
		unsent = unsent[len(chunk):]
		if len(unsent) == 0 {
			step = "last"
		}

		call := Call{Keys: names, Args: append([]string{step}, chunk...)}
		reply, err := r.runWriteScript(ctx, stageScript, mode, call)
		if err != nil {
			return false, err
		}
		if script.Number(reply) == 0 {
			// The key exists or was deleted, and the mode doesn't allow writing it.
			return false, nil
		}
		step = "next"
	}
	return true, nil
}

// runWriteScript runs restore.lua or stage.lua. It adds the keys and arguments that both of them need.
func (r *Restorer) runWriteScript(
	ctx context.Context, s *script.Script, mode restoreMode, call Call,
) (any, error) {
	keys := call.Keys
	if mode == restoreUnlessDeleted {
		keys = slices.Concat(keys, r.DeleteRecords)
	}

	args := []string{createCommands[r.Mapper.Type], r.ttlArg(), string(mode)}
	args = append(args, call.Args...)
	return r.Redis.Eval(ctx, s, keys, args...)
}

// ttlArg returns the TTL as a script argument, in milliseconds.
func (r *Restorer) ttlArg() string { return strconv.FormatInt(r.TTL.Milliseconds(), 10) }
