package ledger

import (
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var takeScript = loadScript("take")

// takeCall builds the request for one take. The head of lua/take.lua describes the arguments, which depend on the kind of key.
func (l *Ledger) takeCall(t *Take, id StagedID, share source.Share) source.Call {
	kind := t.Mapper.Kind()
	mode := kind
	if t.Mapper.KeepsKeys {
		mode += " keep" // counters are reset to 0 instead of being deleted
	}
	args := []string{string(t.After), string(id), mode, strconv.Itoa(t.MaxItems), share.Argument()}
	switch kind {
	case rows.Stream:
		args = append(args, t.Group)
	case rows.List:
		args = append(args, t.OldestEnd)
	case rows.Hash:
		fields, keyFieldCount := t.Mapper.TakenFields() // the fields that identify the row come first
		// The lookups tell the script which fields, or which JSON paths inside them, may hold each column's value.
		layout := strconv.Itoa(keyFieldCount) + " " + carrierFlags(t.Mapper, fields) + " " + t.Mapper.EncodeLookups(fields)
		args = append(args, layout)
		args = append(args, fields...)
	}
	keys := []string{l.stagingLogKey(t.Slot)}
	for _, p := range t.Picks {
		keys = append(keys, p.Key)
		if len(p.Names) > 0 {
			args = append(args, strconv.Itoa(len(p.Names)))
			args = append(args, p.Names...)
		}
	}
	return source.Call{Keys: keys, Args: args}
}

// carrierFlags tells take.lua when to consume each hash field, with one letter per field: "a" means always, and "j" only
// if the field's JSON contains a column's value. The latter kind is called a carrier: the field "data" may carry
// "data.sku".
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
	takeBatch = iota
	takeDone
	takeLeft
	takeMismatches
	takeIdle
	takeLagging
	takeID
	_ // the byte count for source.Budget
	takeReplyLength
)

// parse reads a reply of take.lua.
func (t *TakeResult) parse(reply any) (err error) {
	t.IsOutdated = reply == nil
	if t.IsOutdated || source.IsOverShare(reply) { // the script has taken nothing
		return nil
	}
	v, _ := reply.([]any)
	if len(v) != takeReplyLength {
		return source.UnexpectedReply(reply)
	}
	staged, _ := v[takeBatch].(string)
	id, _ := v[takeID].(string)
	*t = TakeResult{
		ID:        StagedID(id),
		Bytes:     len(staged),
		PicksDone: parseCount(v[takeDone]),
		ItemsLeft: parseCount(v[takeLeft]),
		Idle:      parseCount(v[takeIdle]),
	}
	for pairs := script.Texts(v[takeMismatches]); len(pairs) >= 2; pairs = pairs[2:] {
		t.Mismatches = append(t.Mismatches, Mismatch{Key: pairs[0], Reason: pairs[1]})
	}
	if names := script.Texts(v[takeLagging]); len(names) == 2 {
		t.Lagging = &LaggingGroup{Stream: names[0], Group: names[1]}
	}
	if staged == "" {
		return nil
	}
	t.Items, err = parseStaged(staged)
	return err
}
