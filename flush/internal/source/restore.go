package source

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Key is a key to restore.
type Key struct {
	Name string
	Args []string // of the command that creates the key, after its name; without any, the key has no value
}

// A Restorer creates keys of one type. Each key appears whole or not at all.
type Restorer struct {
	Eval   script.Eval
	Kind   string        // hash, string, set, list or zset
	Fields []string      // the mapped fields of a hash; its other fields are never replaced
	TTL    time.Duration // 0 sets none

	// StagingKey returns an unused name in the slot of a key. A large key is built under that name.
	StagingKey func(key string) string

	// DeleteRecords returns the job's keys versions and deleted, or nil if no script can use them together with
	// this key. With them, a key that the application has just deleted is not created again.
	DeleteRecords func(key string) []string
}

var createCommands = map[string]string{"hash": "HSET", "string": "SET", "set": "SADD", "list": "RPUSH", "zset": "ZADD"}

// Restore creates the keys that do not exist, and with replace also replaces the others. It reports for each
// key whether it has written it. On a cluster, all keys must be in one slot.
func (r *Restorer) Restore(ctx context.Context, keys []Key, replace bool) ([]bool, error) {
	written := make([]bool, 0, len(keys))
	for len(written) < len(keys) {
		rest := keys[len(written):]
		restore := r.restoreSmall
		if r.isLarge(rest[0]) {
			restore = r.restoreLarge
		}
		some, err := restore(ctx, rest, replace)
		if err != nil {
			return nil, err
		}
		written = append(written, some...)
	}
	return written, nil
}

// isLarge reports whether a key has too many elements for one request.
func (r *Restorer) isLarge(key Key) bool {
	return r.Kind != "hash" && fittingArgs(key.Args) < len(key.Args)
}

// fittingArgs returns how many of the first arguments go into one request. It never splits a pair.
func fittingArgs(args []string) int {
	bytes := 0
	for i, arg := range args {
		if i == maxArgs || (bytes > maxBytes && i%2 == 0) {
			return i
		}
		bytes += len(arg)
	}
	return len(args)
}

// run runs one of the two scripts, which begin with the same arguments.
func (r *Restorer) run(ctx context.Context, s *script.Script, replace bool, keys, args []string) (any, error) {
	mode := "create"
	if replace {
		mode = "replace"
	} else if records := r.DeleteRecords(keys[0]); records != nil {
		mode, keys = "guard", slices.Concat(keys, records)
	}
	return r.Eval(ctx, s, keys, append([]string{createCommands[r.Kind], strconv.FormatInt(r.TTL.Milliseconds(), 10), mode}, args...)...)
}

// restoreSmall restores as many of the first keys as fit into one request.
func (r *Restorer) restoreSmall(ctx context.Context, keys []Key, replace bool) ([]bool, error) {
	args := append([]string{strconv.Itoa(len(r.Fields))}, r.Fields...)
	var names []string
	bytes := 0
	for _, key := range keys[:min(len(keys), maxKeys)] {
		if names != nil && (len(args)+len(key.Args) > maxArgs || bytes > maxBytes || r.isLarge(key)) {
			break
		}
		names = append(names, key.Name)
		args = append(append(args, strconv.Itoa(len(key.Args))), key.Args...)
		for _, arg := range key.Args {
			bytes += len(arg)
		}
	}
	reply, err := r.run(ctx, restoreScript, replace, names, args)
	written, ok := script.Bools(reply, len(names))
	if err == nil && !ok {
		err = unexpected(reply)
	}
	return written, err
}

// restoreLarge builds the first key under another name, and then renames it.
func (r *Restorer) restoreLarge(ctx context.Context, keys []Key, replace bool) ([]bool, error) {
	key := keys[0]
	names := []string{key.Name, r.StagingKey(key.Name)}
	for step, rest := "first", key.Args; len(rest) > 0; step = "next" {
		n := fittingArgs(rest)
		if n == len(rest) {
			step = "last"
		}
		reply, err := r.run(ctx, stageScript, replace, names, append([]string{step}, rest[:n]...))
		if err != nil || script.Number(reply) == 0 {
			return []bool{false}, err
		}
		rest = rest[n:]
	}
	return []bool{true}, nil
}
