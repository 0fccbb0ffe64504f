package source

import (
	"context"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var readScript = loadScript("read")

// scriptArgs returns the arguments for read.lua: the kind of key, the byte limit and maxElements, followed by either the
// mapped hash fields or the mapping's own limit on the elements of a key.
func (r *Reader) scriptArgs(maxBytes, maxElements int) []string {
	m := r.Mapper
	scriptBytes := MaxScriptBytes
	if r.isStringOrFields() {
		scriptBytes = maxFieldBytes // higher, because strings and fields are cheaper to read than elements
	}
	kind := m.Type
	if r.isWholeHash() {
		kind = "fields" // selects HGETALL, whereas "hash" selects HMGET
	}
	args := []string{kind, strconv.Itoa(min(maxBytes, scriptBytes)), strconv.Itoa(maxElements)}
	if r.readsFields() {
		return append(args, m.Fields...)
	}
	return append(args, strconv.Itoa(m.Limit))
}

// readByScript reads keys in order with one request, until it reaches the byte limit. It also stops before a key with
// more than maxElements elements, which it reports as nextIsLarge.
func (r *Reader) readByScript(ctx context.Context, keys []string, maxBytes, maxElements int) (values []rows.Value, nextIsLarge bool, err error) {
	args := r.scriptArgs(maxBytes, maxElements)
	// Redis returns a hash's values much faster if the script joins them into one string.
	joins := r.readsFields() && len(r.Mapper.Fields) > 1 && !r.separatorSeen.Load()
	if joins {
		const separatorArg = 2 // replaces maxElements, which doesn't apply to mapped fields
		args[separatorArg] = fieldSeparator
	}
	replies, err := r.Redis.evalUpTo(ctx, readScript, len(keys), keys, args...)
	if err != nil {
		return nil, false, err
	}
	values, nextIsLarge = r.parseScriptReplies(replies)
	if !joins {
		return values, nextIsLarge, nil
	}
	if ok := splitJoinedFields(values, len(r.Mapper.Fields)); !ok {
		r.separatorSeen.Store(true) // makes this retry, and all later reads, return separate values
		return r.readByScript(ctx, keys, maxBytes, maxElements)
	}
	return values, nextIsLarge, nil
}

// splitJoinedFields splits, in place, the hash values that the script has joined. It fails if a value itself contains
// fieldSeparator.
func splitJoinedFields(values []rows.Value, fieldCount int) (ok bool) {
	for i := range values {
		v := &values[i]
		if isJoined := len(v.Texts) == 1; !isJoined { // the script only joins hashes that have every mapped field
			continue
		}
		v.Texts = strings.Split(v.Texts[0], fieldSeparator)
		if len(v.Texts) != fieldCount {
			return false
		}
	}
	return true
}

// fieldSeparator joins hash values in the script. Its bytes are all distinct, so a match can't straddle a value's edge.
const fieldSeparator = "\xfe\x1f\xc0\x1e"

// parseScriptReplies parses the results of read.lua, one per key. nextIsLarge means that the script stopped at the key
// after the returned values, because it has too many elements.
func (r *Reader) parseScriptReplies(replies []any) (values []rows.Value, nextIsLarge bool) {
	m := r.Mapper
	values = make([]rows.Value, len(replies))
	for i, reply := range replies {
		switch reply := reply.(type) {
		case int64: // the element count of a large key
			return values[:i], true
		case string: // the key has this type instead of the mapped one
			values[i].Type = reply
		case []any:
			if m.IsCollection() || r.isWholeHash() {
				count, elements := reply[0], reply[1:]
				values[i] = rows.Value{Type: m.Type, Count: int(script.Number(count)), Texts: script.Texts(elements)}
				continue
			}
			values[i] = parseFields(m.Type, reply)
		}
	}
	return values, false
}
