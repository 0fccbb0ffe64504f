package source

import (
	"context"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// readCommands maps each key type to the command that reads a whole value, followed by its arguments after the key.
var readCommands = map[string][]string{
	rows.Hash:      {"HMGET"},
	rows.String:    {"GET"},
	rows.Set:       {"SMEMBERS"},
	rows.List:      {"LRANGE", "0", "-1"},
	rows.SortedSet: {"ZRANGE", "0", "-1", "WITHSCORES"},
}

// readCommand returns the plain command that reads a value, and its arguments after the key.
func (r *Reader) readCommand() (name string, args []string) {
	words := readCommands[r.Mapper.Type]
	if r.Mapper.Source == rows.Hash {
		return words[0], r.Mapper.Fields
	}
	return words[0], words[1:]
}

// readByCommand reads one key with a plain command. If that yields no value, it runs the script, which tells
// a missing key from one of another type.
func (r *Reader) readByCommand(ctx context.Context, conn lockkeeper.Commander, key string) (rows.Value, error) {
	if r.isWholeHash() {
		// Clients return the reply to HGETALL as a map, which parseCommandReply doesn't handle.
		return r.readOneByScript(ctx, key)
	}

	name, args := r.readCommand()
	reply, err := r.Redis.tryCommand(ctx, conn, name, key, args)
	if err != nil {
		return rows.Value{}, err
	}
	if v := r.parseCommandReply(reply); v.Exists() {
		return v, nil
	}
	return r.readOneByScript(ctx, key)
}

// readOneByScript reads one key with the script, even if it is large.
func (r *Reader) readOneByScript(ctx context.Context, key string) (rows.Value, error) {
	const noElementLimit = math.MaxInt32
	read, err := r.readByScript(ctx, []string{key}, oneValueLimit, noElementLimit)
	if err != nil {
		return rows.Value{}, err
	}
	return read.values[0], nil
}

// parseCommandReply parses the reply to readCommand. An empty reply gives a value that does not exist. So does an
// error from the server, such as WRONGTYPE, which tryCommand returns as the reply.
func (r *Reader) parseCommandReply(reply any) rows.Value {
	var items []any
	switch reply := reply.(type) {
	case []any:
		items = reply
	case string:
		items = []any{reply}
	}

	// For a missing key, HMGET returns a nil for each field.
	hasValue := slices.ContainsFunc(items, func(item any) bool { return item != nil })
	if !hasValue {
		return rows.Value{}
	}

	if r.Mapper.IsCollection() {
		return parseElements(r.Mapper.Type, items)
	}
	return parseFields(r.Mapper.Type, items)
}

// parseFields parses a list of texts and numbers, in which nil is a missing field.
func parseFields(keyType string, list []any) rows.Value {
	v := rows.Value{Type: keyType, Texts: make([]string, len(list))}
	for i, item := range list {
		if item == nil {
			if v.Missing == nil {
				v.Missing = make([]bool, len(list))
			}
			v.Missing[i] = true
		}
		v.Texts[i] = value.PlainText(item)
	}
	return v
}

// parseElements parses the reply of the plain command for a collection.
func parseElements(keyType string, list []any) rows.Value {
	v := rows.Value{Type: keyType, Texts: make([]string, 0, len(list))}
	for _, item := range list {
		if pair, ok := item.([]any); ok && len(pair) == 2 { // RESP3 returns a member and its score as a pair
			v.Texts = append(v.Texts, value.PlainText(pair[0]), value.PlainText(pair[1]))
		} else {
			v.Texts = append(v.Texts, value.PlainText(item))
		}
	}
	v.Count = len(v.Texts)
	if keyType == rows.SortedSet {
		v.Count /= 2 // Texts alternates between members and scores
	}
	return v
}
