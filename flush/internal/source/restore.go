package source

import (
	"context"
	"crypto/rand"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A load recreates Redis keys from rows. Small keys are written several to a request (restoreSmall). A key that is too large
// for one request is built under a temporary name and then renamed (restoreLarge).

var (
	restoreScript = loadScript("restore")
	stageScript   = loadScript("stage")
)

var createCommands = map[string]string{rows.Hash: "HSET", rows.String: "SET", rows.Set: "SADD", rows.List: "RPUSH", rows.SortedSet: "ZADD"}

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
	args := v.Texts
	switch {
	case v.Type == rows.Hash && !r.Mapper.ReadsAllFields:
		args = make([]string, 0, 2*len(v.Texts))
		for i, field := range r.Mapper.Fields {
			isDuplicate := slices.Contains(r.Mapper.Fields[:i], field)
			if v.Has(i) && !isDuplicate {
				args = append(args, field, v.Texts[i])
			}
		}
	case v.Type == rows.SortedSet: // ZADD takes the score first
		args = slices.Clone(args)
		for pair := range slices.Chunk(args, 2) {
			slices.Reverse(pair)
		}
	}
	return Key{name: name, args: args}
}

// Restore creates the keys that do not exist, and with replace also replaces the others. It reports for each
// key whether it has written it.
func (r *Restorer) Restore(ctx context.Context, keys []Key, replace bool) ([]bool, error) {
	if err := r.Redis.detectLayout(ctx); err != nil {
		return nil, err
	}
	restoreLocal := func(local []Key) ([]bool, error) { return r.restoreInSlot(ctx, local, replace) }
	restoreRemote := func(remote []Key) ([]bool, error) { return r.restoreEach(ctx, remote, replace) }
	return askBySlot(r.Redis, keys, func(key Key) string { return key.name }, restoreLocal, restoreRemote)
}

// restoreEach restores keys separately, so they may be in different slots.
func (r *Restorer) restoreEach(ctx context.Context, keys []Key, replace bool) ([]bool, error) {
	written, err := MapConcurrently(keys, func(key Key) ([]bool, error) {
		return r.restoreInSlot(ctx, []Key{key}, replace)
	})
	if err != nil {
		return nil, err
	}
	return slices.Concat(written...), nil
}

// restoreInSlot restores keys that one script can access together, in as many requests as needed.
func (r *Restorer) restoreInSlot(ctx context.Context, keys []Key, replace bool) ([]bool, error) {
	written := make([]bool, 0, len(keys))
	for len(written) < len(keys) {
		rest := keys[len(written):]
		if r.isLarge(rest[0]) {
			isWritten, err := r.restoreLarge(ctx, rest[0], replace)
			if err != nil {
				return nil, err
			}
			written = append(written, isWritten)
			continue
		}
		results, err := r.restoreSmall(ctx, rest, replace)
		if err != nil {
			return nil, err
		}
		written = append(written, results...)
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
		if i == maxArgs || (bytes > MaxScriptBytes && i%2 == 0) {
			return i
		}
		bytes += len(arg)
	}
	return len(args)
}

// restoreSmall restores as many of the first keys as fit into one request.
func (r *Restorer) restoreSmall(ctx context.Context, keys []Key, replace bool) ([]bool, error) {
	// restore.lua expects lists that each begin with their length: the mapped fields, and then the arguments of each
	// key.
	args := append([]string{strconv.Itoa(len(r.Mapper.Fields))}, r.Mapper.Fields...)
	if r.Mapper.ReadsAllFields {
		args = []string{"0"} // no list of mapped fields, so the whole hash is replaced
	}
	var names []string
	bytes := 0
	for _, key := range keys[:min(len(keys), MaxKeys)] {
		isFull := len(args)+len(key.args) > maxArgs || bytes > MaxScriptBytes
		if len(names) > 0 && (isFull || r.isLarge(key)) { // the first key is always included
			break
		}
		names = append(names, key.name)
		args = append(args, strconv.Itoa(len(key.args)))
		args = append(args, key.args...)
		for _, arg := range key.args {
			bytes += len(arg)
		}
	}
	reply, err := r.run(ctx, restoreScript, replace, names, args)
	if err != nil {
		return nil, err
	}
	written, ok := script.Bools(reply, len(names))
	if !ok {
		return nil, UnexpectedReply(reply)
	}
	return written, nil
}

// restoreLarge restores one key. It builds the value under a temporary name in several requests, and then renames
// it, so that the application never sees a partial value.
func (r *Restorer) restoreLarge(ctx context.Context, key Key, replace bool) (isWritten bool, err error) {
	tempName := r.Redis.KeyInSlot(script.Slot(key.name), "lk-load:"+rand.Text()) // RENAME needs both keys in one slot
	names := []string{key.name, tempName}
	step := "first"
	rest := key.args
	for len(rest) > 0 {
		n := fittingArgs(rest)
		if n == len(rest) {
			step = "last"
		}
		reply, err := r.run(ctx, stageScript, replace, names, append([]string{step}, rest[:n]...))
		if err != nil {
			return false, err
		}
		if script.Number(reply) == 0 { // the key exists or was deleted, and the mode doesn't allow writing it
			return false, nil
		}
		rest = rest[n:]
		step = "next"
	}
	return true, nil
}

// run runs restore.lua or stage.lua. It prepends the arguments that they share: the write command, the TTL and the mode.
func (r *Restorer) run(ctx context.Context, s *script.Script, replace bool, keys, args []string) (any, error) {
	mode := "create"
	if replace {
		mode = "replace"
	} else if !r.Redis.isRemote(keys[0]) { // the script for a remote key can't read DeleteRecords
		mode = "guard" // like "create", but also skips keys that the application has deleted
		keys = slices.Concat(keys, r.DeleteRecords)
	}
	head := []string{createCommands[r.Mapper.Type], strconv.FormatInt(r.TTL.Milliseconds(), 10), mode}
	return r.Redis.Eval(ctx, s, keys, append(head, args...)...)
}
