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

// takeCall builds the request that stages a batch under the given ID. share limits how many bytes it may read.
func (l *Ledger) takeCall(t *Take, id StagedID, share source.Share) source.Call {
	kind := t.Mapper.Kind() // the Redis type, or rows.Field for a hash with one row per field
	kindArg := kind
	if t.Mapper.KeepsKeys {
		kindArg += " keep" // reset counters to 0 instead of deleting them
	}

	keys := []string{l.stagingLogKey(t.Slot)}
	args := []string{string(t.After), string(id), kindArg, strconv.Itoa(t.MaxItems), share.Argument()}
	switch kind {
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

// appendHashArgs appends a header that says how to consume a hash's fields, and then their names.
//
// Suppose that the primary key comes from the field "id", and another column reads "data.sku". That can be a field's
// name, or a path into JSON in the field "data". The fields are then id, data.sku and data, and the header is
// "1 aaj 2:3@6;":
//
//	1       the first field only identifies the row
//	aaj     when to consume each field: a for always, j only if its JSON has a column's value
//	2:3@6;  the column reads field 2, or else the JSON in field 3 (see rows.Mapper.EncodeLookups)
func appendHashArgs(args []string, m *rows.Mapper) []string {
	fields, keyFieldCount := m.TakenFields()

	whenToConsume := ""
	for _, field := range fields {
		if onlyJSONIsMapped := m.IsOnlyCarrier(field); onlyJSONIsMapped {
			whenToConsume += "j"
		} else {
			whenToConsume += "a"
		}
	}

	header := strconv.Itoa(keyFieldCount) + " " + whenToConsume + " " + m.EncodeLookups(fields)
	args = append(args, header)
	return append(args, fields...)
}

// The layout of the reply of take.lua, if it has examined the keys.
const (
	takeBatch      = iota // the encoded staged batch, or "" if nothing was consumed
	takeDone              // how many of the Redis keys the script finished before the batch was full
	takeLeft              // if it stopped partway through a Redis key, an upper bound on the items left there
	takeMismatches        // the Redis keys whose type or content doesn't suit the mapping
	takeIdle              // how many counters and streams had nothing new
	takeLagging           // {stream, group} if a slow consumer group keeps a long stream from being trimmed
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
