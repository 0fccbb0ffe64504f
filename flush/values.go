package flush

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// While a script runs, Redis answers no other client, and reading a value costs several times
// as much in a script as with a plain command. So scripts read only small values. A large value
// is read with a plain command, if the Conn is a lockkeeper.Commander.
const (
	scriptBytes = 128 << 10 // of the values that one script reads; the last one may exceed it
	fewElements = 1000      // a set, list or sorted set with more elements is large
	largeValue  = 64 << 10  // a value with so many bytes is large
)

// values returns the values of keys in the form of the scripts: of the first key, and of
// the next ones until they have most bytes.
func (e *Engine) values(ctx context.Context, r *route, keys []string, most int) ([]any, error) {
	if err := e.locate(ctx); err != nil {
		return nil, err
	}
	read := e.someValues
	if r.source() == Streams {
		read = e.someEntries
	}
	var values []any
	for len(values) < len(keys) && most > 0 {
		rest := keys[len(values):]
		some, err := e.readSome(ctx, read, r, rest[:min(chunkSize, len(rest))], most)
		if err != nil {
			return nil, err
		}
		for _, v := range some {
			most -= size(v)
		}
		values = append(values, some...)
	}
	return values, nil
}

// readOtherFields reads the other fields of the hashes that lack a mapped one.
func (e *Engine) readOtherFields(ctx context.Context, r *route, keys []pending, values []any) error {
	if r.source() != Hashes {
		return nil
	}
	var hashes []source.SparseHash
	var sparse []*pending
	for i, v := range values {
		if fields, _ := v.([]any); slices.Contains(fields, nil) {
			hashes, sparse = append(hashes, source.SparseHash{Key: keys[i].mark.key, Found: r.countFound(fields)}), append(sparse, &keys[i])
		}
	}
	others, err := askBySlot(e.layout, hashes, func(h source.SparseHash) string { return h.Key }, func(hashes []source.SparseHash) ([][]string, error) {
		return source.OtherFields(ctx, e.eval, hashes, r.sources)
	})
	for i := range others {
		sparse[i].others = others[i]
	}
	return err
}

// countFound returns how many mapped fields a hash has. Several columns can take one field.
func (r *route) countFound(fields []any) int {
	found := 0
	for i := range fields {
		if fields[i] != nil && !slices.Contains(r.sources[:i], r.sources[i]) {
			found++
		}
	}
	return found
}

// someValues reads the values of the first keys with one request.
func (e *Engine) someValues(ctx context.Context, r *route, keys []string, most int) ([]any, error) {
	commander, _ := e.conn.(lockkeeper.Commander)
	if commander == nil {
		return e.readTogether(ctx, r, keys, most, r.limit())
	}
	small := r.small.Load()
	if r.element == nil && (!small || e.layout.isRemote(keys[0])) {
		value, err := e.readAlone(ctx, commander, r, keys[0])
		r.expect(value)
		return []any{value}, err
	}
	few := fewElements
	if !small {
		few = 0 // the script only counts the elements
	}
	values, err := e.readTogether(ctx, r, keys, most, few)
	if err != nil {
		return nil, err
	}
	last := len(values) - 1
	if _, isLarge := values[last].(int64); isLarge {
		values[last], err = e.readAlone(ctx, commander, r, keys[last])
	}
	r.expect(values[last])
	return values, err
}

// expect has the next value read alone if this one is large. The size of a value is known only
// after it was read, and the values of a mapping are mostly alike.
func (r *route) expect(value any) { r.small.Store(size(value) < largeValue) }

// readTogether reads values with a script: that of the first key, and the next ones until they have most bytes.
func (e *Engine) readTogether(ctx context.Context, r *route, keys []string, most, elements int) ([]any, error) {
	args := append([]string{r.kind, formatInt(int64(min(most, scriptBytes))), formatInt(int64(elements))}, r.fields()...)
	return e.list(ctx, readScript, keys, len(keys), args...)
}

// readAlone reads the value of one key with a plain command. If the key is missing or has
// another type, the script finds that out.
func (e *Engine) readAlone(ctx context.Context, c lockkeeper.Commander, r *route, key string) (any, error) {
	args := r.shape.read[1:]
	if r.source() == Hashes {
		args = r.fields()
	}
	ctx, cancel := context.WithTimeout(ctx, evalMost)
	defer cancel()
	var reply any
	err := script.Catch(func() (err error) {
		reply, err = c.Command(ctx, r.shape.read[0], key, args...)
		return err
	})
	var refused *lockkeeper.ReplyError
	if err != nil && !errors.As(err, &refused) {
		return nil, fmt.Errorf("flush: job %q: Redis: %w", e.cfg.Job, err)
	}
	value := r.valueOf(reply)
	if value == nil {
		values, err := e.readTogether(ctx, r, []string{key}, 1, math.MaxInt32)
		if err != nil {
			return nil, err
		}
		value = values[0]
	}
	return value, nil
}

// valueOf converts the reply of a plain command to the form of the scripts. It returns nil if the
// reply has no value.
func (r *route) valueOf(reply any) any {
	list, isList := reply.([]any)
	if !isList {
		if text, ok := reply.(string); ok {
			return []any{text}
		}
		return nil
	}
	if r.source() == Hashes {
		if size(list) == 0 {
			return nil
		}
		return list
	}
	if len(list) == 0 {
		return nil
	}
	values := make([]any, 1, 1+2*len(list))
	values[0] = int64(len(list))
	for _, v := range list {
		if pair, ok := v.([]any); ok { // RESP3 returns a member and its score as a pair
			values = append(values, pair...)
			continue
		}
		values = append(values, v)
	}
	if r.source() == SortedSets {
		values[0] = int64(len(values) / 2)
	}
	return values
}

// shortScore returns the shortest text for a score, such as 0.1. Redis before version 7.2
// and some clients write 0.10000000000000001.
func shortScore(text string) string {
	score, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return text
	}
	if math.IsInf(score, 0) { // "+Inf" in Go
		return map[bool]string{true: "inf", false: "-inf"}[score > 0]
	}
	format := byte('f')
	if strings.Contains(text, "e") {
		format = 'e'
	}
	if short := strconv.FormatFloat(score, format, -1, 64); len(short) < len(text) {
		return short
	}
	return text
}

// longScore writes a score as Redis before version 7.2 does.
func longScore(text string) string {
	score, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsInf(score, 0) {
		return shortScore(text)
	}
	return strconv.FormatFloat(score, 'g', 17, 64)
}

// list runs a script that returns 1 to most values.
func (e *Engine) list(ctx context.Context, s *script.Script, keys []string, most int, args ...string) ([]any, error) {
	reply, err := e.eval(ctx, s, keys, args...)
	if err != nil {
		return nil, err
	}
	values, ok := reply.([]any)
	if !ok || len(values) == 0 || len(values) > most {
		return nil, unexpected(reply)
	}
	return values, nil
}

// size returns about how many bytes a reply takes; the scripts count in the same way.
func size(reply any) int {
	switch v := reply.(type) {
	case string:
		return 16 + len(v)
	case []any:
		n := 0
		for i := range v {
			n += size(v[i])
		}
		return n
	}
	return 0
}

// mostEntries is how many entries of one stream a batch has at most. The next batch gets
// the rest.
const mostEntries = 1000

// someEntries returns entries that were added to streams since the last flush: as many as one
// request reads, and of the last stream as many as fit into the batch.
func (e *Engine) someEntries(ctx context.Context, _ *route, keys []string, most int) ([]any, error) {
	streams, err := e.entries(ctx, keys, mostEntries, most)
	if err != nil {
		return nil, err
	}
	last := len(streams) - 1
	stream, ok := streams[last].([]any)
	if !ok {
		return streams, nil
	}
	for left := most - size(streams); left > 0; {
		id, room := moreAfter(stream), mostEntries-len(stream[2:])
		if id == "" || room == 0 {
			break
		}
		rest, err := e.entries(ctx, keys[last:last+1], room, left, id)
		if err != nil {
			return nil, err
		}
		next, ok := rest[0].([]any)
		if !ok { // the key is gone or has another type: the next batch finds that
			break
		}
		left -= size(next)
		stream = append(stream, next[2:]...)
		stream[1] = next[1]
	}
	streams[last] = stream
	return streams, nil
}

// entries reads entries of streams with a script: up to each entries of a stream, after its cursor
// or after the given ID.
func (e *Engine) entries(ctx context.Context, keys []string, each, most int, after ...string) ([]any, error) {
	cursors := e.keys.Cursors
	if e.layout.isRemote(keys[0]) { // a remote key comes alone
		if after == nil {
			reply, err := e.list(ctx, pickScript, []string{cursors}, 1, "get", keys[0])
			if err != nil {
				return nil, err
			}
			before, _ := reply[0].(string)
			after = []string{before}
		}
		cursors = keys[0] // the script does not read it
	}
	args := append([]string{formatInt(int64(each)), formatInt(int64(min(most, scriptBytes)))}, after...)
	streams, err := e.list(ctx, entriesScript, append([]string{cursors}, keys...), len(keys), args...)
	for _, s := range streams {
		if list, ok := s.([]any); ok && len(list) < 2 {
			return nil, unexpected(list)
		}
	}
	return streams, err
}

// moreAfter returns the ID of the last entry that was read of a stream, or "" if there are no
// more entries.
func moreAfter(stream []any) string {
	if number(stream[1]) == 0 {
		return ""
	}
	entry, _ := stream[len(stream)-1].([]any)
	if len(entry) == 0 {
		return "" // no server answers that
	}
	id, _ := entry[0].(string)
	return id
}

// takeEntries makes a row of each entry of a stream. An entry that can't become a row is
// parked alone, and does not hold up the next ones.
func (r *route) takeEntries(p pending, reply []any, b *batch) {
	before, _ := reply[0].(string)
	t := tail{mark: p.mark, route: r, before: before, last: before, more: moreAfter(reply) != ""}
	for _, entry := range reply[2:] {
		pair, _ := entry.([]any)
		if len(pair) != 2 {
			continue // no server answers that
		}
		id, _ := pair[0].(string)
		list, _ := pair[1].([]any)
		t.last = id
		child, err := r.child(func(name string) (string, bool) { return entryField(id, list, name) })
		if err = cmp.Or(r.checkEntrySpelling(id, list), err); err != nil {
			park := r.park(p.mark, err.column, "%s", err.reason)
			park.Entry = id
			b.parks = append(b.parks, park)
			continue
		}
		b.rows = append(b.rows, Row{Mapping: r.Mapping, Key: p.key, Children: [][]any{child}, route: r, mark: p.mark, entry: id})
	}
	if t.more {
		b.later++
	}
	b.tails = append(b.tails, t)
}

// checkEntrySpelling is checkSpelling for an entry of a stream.
func (r *route) checkEntrySpelling(id string, list []any) *badValue {
	isThere := func(i int) bool {
		_, there := entryField(id, list, r.sources[i])
		return there
	}
	return r.checkSpelling(isThere, func(field string, noneFound bool) error {
		var others []string
		for pair := range slices.Chunk(script.Texts(list), 2) {
			if len(pair) == 2 && !slices.Contains(r.sources, pair[0]) {
				others = append(others, pair...)
			}
		}
		return rows.CheckMissingField(field, others, noneFound)
	})
}

// entryField returns a field of an entry: the first one, if several have this name.
func entryField(id string, list []any, name string) (string, bool) {
	if name == "id" {
		return id, true
	}
	for i := 0; i+1 < len(list); i += 2 {
		if list[i] == name {
			text, there := list[i+1].(string)
			return text, there
		}
	}
	return "", false
}

// compareIDs compares two IDs of entries, such as 1526919030474-55.
func compareIDs(a, b string) int {
	am, an := parseID(a)
	bm, bn := parseID(b)
	return cmp.Or(cmp.Compare(am, bm), cmp.Compare(an, bn))
}

func parseID(id string) (ms, n uint64) {
	left, right, _ := strings.Cut(id, "-")
	ms, _ = strconv.ParseUint(left, 10, 64) // the server made the ID, so it is valid
	n, _ = strconv.ParseUint(right, 10, 64)
	return ms, n
}

// justBefore returns the ID directly before id.
func justBefore(id string) string {
	ms, n := parseID(id)
	switch {
	case n > 0:
		n--
	case ms > 0:
		ms, n = ms-1, 1<<64-1
	}
	return strconv.FormatUint(ms, 10) + "-" + strconv.FormatUint(n, 10)
}
