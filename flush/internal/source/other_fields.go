package source

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var othersScript = loadScript("others")

// A sparseHash is a hash that lacks at least one mapped field.
type sparseHash struct {
	key   string
	value *rows.Value
}

func (h sparseHash) name() string { return h.key }

// addOtherFields sets OtherFields, the unmapped fields, for each hash that lacks a mapped one. A missing "view_count"
// may be there as "viewCount", or inside a field such as "data". Only fields that may contain others are read with
// their values; the rest have just their names.
func (r *Reader) addOtherFields(ctx context.Context, keys []string, values []rows.Value) error {
	var sparse []sparseHash
	for i := range values {
		if r.Mapper.LacksField(&values[i]) {
			sparse = append(sparse, sparseHash{key: keys[i], value: &values[i]})
		}
	}

	readLocal := func(hashes []sparseHash) ([]any, error) { return r.readLocalOtherFields(ctx, hashes) }
	readRemote := func(hashes []sparseHash) ([]any, error) { return r.readRemoteOtherFields(ctx, hashes) }
	replies, err := mapByLocality(r.Redis, sparse, sparseHash.name, readLocal, readRemote)
	if err != nil {
		return err
	}

	for i, reply := range replies {
		sparse[i].value.OtherFields = script.Texts(reply)
	}
	return nil
}

// readLocalOtherFields returns one reply per hash. It reads many hashes with each script.
func (r *Reader) readLocalOtherFields(ctx context.Context, hashes []sparseHash) ([]any, error) {
	var replies []any
	for len(hashes) > 0 {
		chunk := lists.Head(hashes, MaxKeys)
		keys := lists.Map(chunk, sparseHash.name)
		args := r.otherFieldsArgs(chunk)
		chunkReplies, err := r.Redis.evalUpTo(ctx, othersScript, len(keys), keys, args...)
		if err != nil {
			return nil, err
		}
		replies = append(replies, chunkReplies...)

		// The script may have reached its byte limit before the end of the chunk.
		hashes = hashes[len(chunkReplies):]
	}
	return replies, nil
}

// readRemoteOtherFields returns one reply per hash. It runs a separate script for each.
func (r *Reader) readRemoteOtherFields(ctx context.Context, hashes []sparseHash) ([]any, error) {
	calls := lists.Map(hashes, func(hash sparseHash) Call {
		return Call{Keys: []string{hash.key}, Args: r.otherFieldsArgs([]sparseHash{hash})}
	})
	replies, err := r.Redis.EvalAll(ctx, othersScript, calls)
	if err != nil {
		return nil, err
	}

	// The script returns a list with one result per key. Each call had a single key, so unwrap its result.
	for i, reply := range replies {
		if results, _ := reply.([]any); len(results) == 1 {
			replies[i] = results[0]
		}
	}
	return replies, nil
}

// otherFieldsArgs returns the arguments for others.lua. If "name" and "score" are mapped, and the first of two hashes
// has one of them while the second has neither, the arguments are:
//
//	MaxScriptBytes  1 0  "name" "score"
//
// The script skips a hash whose HLEN equals its count, because it has no other fields.
func (r *Reader) otherFieldsArgs(hashes []sparseHash) []string {
	args := []string{strconv.Itoa(MaxScriptBytes)}
	for _, hash := range hashes {
		args = append(args, strconv.Itoa(r.countFields(hash.value)))
	}
	return append(args, r.Mapper.Fields...)
}

// countFields returns the number of distinct mapped fields in a hash. Several columns can map the same field.
func (r *Reader) countFields(hash *rows.Value) int {
	found := 0
	for i, field := range r.Mapper.Fields {
		if hash.Has(i) && !slices.Contains(r.Mapper.Fields[:i], field) {
			found++
		}
	}
	return found
}
