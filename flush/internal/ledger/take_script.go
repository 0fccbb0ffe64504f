package ledger

import (
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// take.lua stages one batch. This file encodes a Take as its request, and decodes its reply as a TakeResult.
// The comment at the top of the script specifies both.

var takeScript = loadScript("take")

// takeCall builds the request that stages a batch under the given ID.
// t.After is the batch that the worker expects to be the newest in the staging log, and share is the byte limit.
func (l *Ledger) takeCall(t *Take, id StagedID, share source.Share) source.Call {
	keys := []string{l.stagingLogKey(t.Slot)}
	args := []string{string(t.After), string(id), takeMode(t.Mapper), strconv.Itoa(t.MaxItems), share.Argument()}

	switch t.Mapper.Kind() {
	case rows.Stream:
		args = append(args, t.Group)
	case rows.List:
		args = append(args, t.OldestEnd)
	case rows.Hash:
		args = appendHashArgs(args, t.Mapper)
	}

	// A pick is a Redis key to consume from. If the mapping consumes individual fields or members, every pick lists
	// their names. Otherwise, none does.
	for _, pick := range t.Picks {
		keys = append(keys, pick.Key)
		if len(pick.Names) > 0 {
			args = append(args, strconv.Itoa(len(pick.Names)))
			args = append(args, pick.Names...)
		}
	}
	return source.Call{Keys: keys, Args: args}
}

// takeMode returns the kind of the items, followed by "keep" for counters that are reset to 0, not deleted.
func takeMode(m *rows.Mapper) string {
	if m.KeepsKeys {
		return m.Kind() + " keep"
	}
	return m.Kind()
}

// appendHashArgs appends one argument that describes the hash fields to consume, and then their names.
func appendHashArgs(args []string, m *rows.Mapper) []string {
	// The first keyFieldCount fields identify the row.
	fields, keyFieldCount := m.TakenFields()
	flags := carrierFlags(m, fields)
	// The lookups say which fields, or which JSON paths inside them, may hold each column's value.
	lookups := m.EncodeLookups(fields)

	args = append(args, strconv.Itoa(keyFieldCount)+" "+flags+" "+lookups)
	return append(args, fields...)
}

// carrierFlags tells take.lua when to consume each hash field, with one letter per field: "a" means always,
// and "j" only if the field's JSON contains a column's value. The latter kind is called a carrier: the field
// "data" may carry "data.sku".
func carrierFlags(m *rows.Mapper, fields []string) (letters string) {
	for _, field := range fields {
		if m.IsOnlyCarrier(field) {
			letters += "j"
		} else {
			letters += "a"
		}
	}
	return letters
}

// The layout of the reply of take.lua, if it has examined the keys.
const (
	takeBatch      = iota // the encoded staged batch, or "" if nothing was consumed
	takeDone              // how many picks the script has completed
	takeLeft              // at most how many items remain in the next pick
	takeMismatches        // the Redis keys whose type or content doesn't suit the mapping
	takeIdle              // how many counters and streams had nothing new
	takeLagging           // a stream that has to keep many entries for a consumer group, and that group
	takeID                // the ID of the staged batch
	_                     // the byte count for source.Budget
	takeReplyLength
)

// parseTakeResult parses a reply of take.lua.
func parseTakeResult(reply any) (TakeResult, error) {
	if reply == nil {
		// The staging log doesn't end with the batch that the worker expected, so the script has taken nothing.
		return TakeResult{IsOutdated: true}, nil
	}
	if source.IsOverShare(reply) {
		// The values exceed the take's byte limit, so the script has taken nothing.
		return TakeResult{}, nil
	}
	parts, _ := reply.([]any)
	if len(parts) != takeReplyLength {
		return TakeResult{}, source.UnexpectedReply(reply)
	}

	staged, _ := parts[takeBatch].(string)
	id, _ := parts[takeID].(string)
	result := TakeResult{
		ID:         StagedID(id),
		Bytes:      len(staged),
		PicksDone:  parseCount(parts[takeDone]),
		ItemsLeft:  parseCount(parts[takeLeft]),
		Idle:       parseCount(parts[takeIdle]),
		Lagging:    parseLaggingGroup(parts[takeLagging]),
		Mismatches: parseMismatches(parts[takeMismatches]),
	}
	if staged == "" {
		return result, nil
	}

	var err error
	result.Items, err = parseStaged(staged)
	return result, err
}

// parseLaggingGroup parses {stream, group}. It returns nil for an empty list.
func parseLaggingGroup(reply any) *LaggingGroup {
	names := script.Texts(reply)
	if len(names) != 2 {
		return nil
	}
	return &LaggingGroup{Stream: names[0], Group: names[1]}
}

// parseMismatches parses {key, reason, ...}.
func parseMismatches(reply any) []Mismatch {
	var mismatches []Mismatch
	pairs := script.Texts(reply)
	for i := 0; i+1 < len(pairs); i += 2 {
		mismatches = append(mismatches, Mismatch{Key: pairs[i], Reason: pairs[i+1]})
	}
	return mismatches
}
