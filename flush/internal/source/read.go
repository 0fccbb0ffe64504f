package source

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Reading a value costs Redis several times as much in a script as with a plain command. So scripts read only
// small values. A large value is read with a plain command, if the Conn is a lockkeeper.Commander.
const (
	maxScriptElements = 1000     // a set, list or sorted set with more elements is large
	largeValueBytes   = 64 << 10 // a value with so many bytes is large
)

var (
	readScript   = loadScript("read")
	othersScript = loadScript("others")
)

// readCommands has for each type the command that reads a whole value, and its arguments after the key.
var readCommands = map[string][]string{
	rows.Hash:      {"HMGET"},
	rows.String:    {"GET"},
	rows.Set:       {"SMEMBERS"},
	rows.List:      {"LRANGE", "0", "-1"},
	rows.SortedSet: {"ZRANGE", "0", "-1", "WITHSCORES"},
}

// A Reader reads the keys of one mapping. Its methods return the values of the first keys: of one at least, and of
// the next ones until they have enough bytes. It is safe for concurrent use.
type Reader struct {
	Redis   *Redis
	Mapper  *rows.Mapper
	Cursors Cursors

	// The size of a value is known only after it was read, and the values of a mapping are mostly alike.
	lastWasSmall atomic.Bool
}

// ReadForRows reads all that is needed to make rows: of a stream the entries after its cursor, and of a hash that
// lacks a mapped field also its other fields.
func (r *Reader) ReadForRows(ctx context.Context, keys []string, maxBytes int) ([]rows.Value, error) {
	if r.Mapper.Source == rows.Stream {
		return r.readUpTo(ctx, keys, maxBytes, func(ctx context.Context, keys []string, maxBytes int) ([]rows.Value, error) {
			return r.Redis.readTails(ctx, r.Cursors, keys, maxBytes)
		})
	}
	values, err := r.ReadValues(ctx, keys, maxBytes)
	if err != nil {
		return nil, err
	}
	return values, r.addOtherFields(ctx, keys, values)
}

// ReadValues reads the mapped parts of values, and nothing else.
func (r *Reader) ReadValues(ctx context.Context, keys []string, maxBytes int) ([]rows.Value, error) {
	return r.readUpTo(ctx, keys, maxBytes, r.readInSlot)
}

// ReadForScan is ReadValues with one round of requests, for keys that Walk has found.
func (r *Reader) ReadForScan(ctx context.Context, keys []string) ([]rows.Value, error) {
	return r.readRound(ctx, keys, MaxScriptBytes, r.readInSlot)
}

// A readFunc reads the first of some keys that one request may have.
type readFunc func(ctx context.Context, keys []string, maxBytes int) ([]rows.Value, error)

func (r *Reader) readUpTo(ctx context.Context, keys []string, maxBytes int, read readFunc) ([]rows.Value, error) {
	if err := r.Redis.detectLayout(ctx); err != nil {
		return nil, err
	}
	var values []rows.Value
	for len(keys) > 0 && maxBytes > 0 {
		some, err := r.readRound(ctx, keys[:min(MaxKeys, len(keys))], maxBytes, read)
		if err != nil {
			return nil, err
		}
		keys, maxBytes = keys[len(some):], maxBytes-rows.Size(some...)
		if values == nil {
			values = some // usually these are all
		} else {
			values = append(values, some...)
		}
	}
	return values, nil
}

// readRound calls read once for the first keys, or at the same time for each of the first remote ones.
func (r *Reader) readRound(ctx context.Context, keys []string, maxBytes int, read readFunc) ([]rows.Value, error) {
	keys, remote := r.Redis.firstRun(keys)
	if !remote {
		return read(ctx, keys, maxBytes)
	}
	n := min(len(keys), MaxInFlight)
	if r.Mapper.Source != rows.Stream && !r.lastWasSmall.Load() { // many large values at once would need much memory
		n = 1
	}
	values, err := AskEach(keys[:n], func(key string) ([]rows.Value, error) { return read(ctx, []string{key}, max(1, maxBytes/n)) })
	return slices.Concat(values...), err
}

// readInSlot is the readFunc for values. It chooses between the script and a plain command.
func (r *Reader) readInSlot(ctx context.Context, keys []string, maxBytes int) ([]rows.Value, error) {
	commander, _ := r.Redis.conn.(lockkeeper.Commander)
	small := r.lastWasSmall.Load()
	var values []rows.Value
	var nextIsLarge bool
	var err error
	switch {
	case commander == nil:
		values, _, err = r.readByScript(ctx, keys, maxBytes, r.Mapper.Limit)
		return values, err
	case r.Mapper.Element == nil && (!small || r.Redis.isRemote(keys[0])):
		nextIsLarge = true
	case small:
		values, nextIsLarge, err = r.readByScript(ctx, keys, maxBytes, maxScriptElements)
	default: // the script only counts the elements
		values, nextIsLarge, err = r.readByScript(ctx, keys, maxBytes, 0)
	}
	if nextIsLarge {
		var large []rows.Value
		large, err = r.readByCommand(ctx, commander, keys[len(values)])
		values = append(values, large...)
	}
	if err != nil {
		return nil, err
	}
	r.lastWasSmall.Store(rows.Size(values[len(values)-1]) < largeValueBytes)
	return values, nil
}

// readByScript reads the first keys with one request. It stops before a key with more than maxElements elements.
func (r *Reader) readByScript(ctx context.Context, keys []string, maxBytes, maxElements int) (values []rows.Value, nextIsLarge bool, err error) {
	m := r.Mapper
	args := []string{m.Type, strconv.Itoa(min(maxBytes, MaxScriptBytes)), strconv.Itoa(maxElements)}
	if m.Source == rows.Hash {
		args = append(args, m.Fields...)
	} else {
		args = append(args, strconv.Itoa(m.Limit))
	}
	replies, err := r.Redis.evalUpTo(ctx, readScript, len(keys), keys, args...)
	values = make([]rows.Value, len(replies))
	var texts []string // one allocation serves all keys
	for i, reply := range replies {
		switch reply := reply.(type) {
		case int64:
			return values[:i], true, nil
		case string:
			values[i].Type = reply
		case []any:
			if m.IsCollection() {
				values[i] = rows.Value{Type: m.Type, Count: int(script.Number(reply[0])), Texts: script.Texts(reply[1:])}
				continue
			}
			n := len(reply)
			if len(texts) < n {
				texts = make([]string, n*(len(replies)-i))
			}
			values[i], texts = parseFields(m.Type, reply, texts[:n:n]), texts[n:]
		}
	}
	return values, false, err
}

// readByCommand reads one key with a plain command. If the key is missing or has another type, the script finds
// that out.
func (r *Reader) readByCommand(ctx context.Context, conn lockkeeper.Commander, key string) ([]rows.Value, error) {
	m := r.Mapper
	command, args := readCommands[m.Type][0], readCommands[m.Type][1:]
	if m.Source == rows.Hash {
		args = m.Fields
	}
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	reply, err := r.Redis.runCommand(ctx, conn, command, key, args...)
	if _, refused := errors.AsType[*lockkeeper.ReplyError](err); err != nil && !refused {
		return nil, err
	}
	list, isList := reply.([]any)
	if !isList {
		list = []any{reply}
	}
	switch {
	case !slices.ContainsFunc(list, func(item any) bool { return item != nil }):
		values, _, err := r.readByScript(ctx, []string{key}, 1, math.MaxInt32)
		return values, err
	case m.IsCollection():
		return []rows.Value{parseElements(m.Type, list)}, nil
	}
	return []rows.Value{parseFields(m.Type, list, make([]string, len(list)))}, nil
}

// parseFields parses a list of texts and numbers, in which nil is a missing field. It fills texts, which is as long.
func parseFields(keyType string, list []any, texts []string) rows.Value {
	v := rows.Value{Type: keyType, Texts: texts}
	for i, item := range list {
		if item == nil {
			if v.Missing == nil {
				v.Missing = make([]bool, len(list))
			}
			v.Missing[i] = true
		}
		v.Texts[i] = value.Spell(item)
	}
	return v
}

// parseElements parses the reply of the plain command for a collection.
func parseElements(keyType string, list []any) rows.Value {
	v := rows.Value{Type: keyType, Texts: make([]string, 0, len(list))}
	for _, item := range list {
		if pair, ok := item.([]any); ok && len(pair) == 2 { // RESP3 returns a member and its score as a pair
			v.Texts = append(v.Texts, value.Spell(pair[0]), value.Spell(pair[1]))
		} else {
			v.Texts = append(v.Texts, value.Spell(item))
		}
	}
	if v.Count = len(v.Texts); keyType == rows.SortedSet {
		v.Count /= 2
	}
	return v
}

// addOtherFields reads the other fields of the hashes that lack a mapped one. Only fields that may wrap the mapped
// ones get their values.
func (r *Reader) addOtherFields(ctx context.Context, keys []string, values []rows.Value) error {
	var sparse []int // indexes of keys and values
	for i := range values {
		if values[i].Missing != nil {
			sparse = append(sparse, i)
		}
	}
	replies, err := askBySlot(r.Redis, sparse, func(i int) string { return keys[i] }, func(sparse []int) (replies []any, err error) {
		for len(sparse) > 0 {
			names, args := []string(nil), []string{strconv.Itoa(MaxScriptBytes)}
			for _, i := range sparse[:min(MaxKeys, len(sparse))] {
				names, args = append(names, keys[i]), append(args, strconv.Itoa(r.countFields(&values[i])))
			}
			some, err := r.Redis.evalUpTo(ctx, othersScript, len(names), names, append(args, r.Mapper.Fields...)...)
			if err != nil {
				return nil, err
			}
			replies, sparse = append(replies, some...), sparse[len(some):]
		}
		return replies, nil
	})
	for i, reply := range replies {
		values[sparse[i]].OtherFields = script.Texts(reply)
	}
	return err
}

// countFields returns how many mapped fields a hash has. Several columns can take one field.
func (r *Reader) countFields(hash *rows.Value) int {
	found := 0
	for i, field := range r.Mapper.Fields {
		if hash.Has(i) && !slices.Contains(r.Mapper.Fields[:i], field) {
			found++
		}
	}
	return found
}
