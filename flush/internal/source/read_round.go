package source

import (
	"context"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// Reading a value costs Redis several times as much in a script as with a plain command. So scripts read only
// small values. A large value is read with a plain command, if the Conn is a lockkeeper.Commander.
const (
	maxScriptElements = 1000      // a set, list or sorted set with more elements is large
	largeValueBytes   = 64 << 10  // a value with so many bytes is large
	maxFieldBytes     = 320 << 10 // replaces MaxScriptBytes for hashes and strings, which cost less than elements
)

// oneValueLimit is the byte limit for reading a single key. The script returns its first value whatever the size.
const oneValueLimit = 1

// readValueRound reads the values of the first few keys, at least one. It reads small values in bulk. If that stops
// at a large value, it reads that one value with a plain command.
func (r *Reader) readValueRound(ctx context.Context, keys []string, maxBytes int) ([]rows.Value, error) {
	// A round reads either local or remote keys, so it ends before the first key of the other kind.
	keys, isRemote := r.Redis.firstRun(keys)

	commander, hasCommands := r.Redis.conn.(lockkeeper.Commander)
	if !hasCommands {
		// Without plain commands, the script has to read large values too.
		bulk, err := r.readByScript(ctx, keysForOneScript(keys, isRemote), maxBytes, r.Mapper.Limit)
		return bulk.values, err
	}

	bulk, err := r.readUntilLarge(ctx, keys, isRemote, maxBytes)
	if err != nil {
		return nil, err
	}
	values := bulk.values
	if bulk.nextIsLarge {
		largeKey := keys[len(values)]
		large, err := r.readByCommand(ctx, commander, largeKey)
		if err != nil {
			return nil, err
		}
		values = append(values, large)
	}

	// The next round expects values of similar sizes.
	lastSize := rows.Size(values[len(values)-1])
	r.lastWasSmall.Store(lastSize < largeValueBytes)
	if isRemote {
		r.budget.adjustWidth(len(values), rows.Size(values...), MaxBulkKeys)
	}
	return values, nil
}

// A bulkRead holds the values of the first few keys of a request.
type bulkRead struct {
	values []rows.Value

	// nextIsLarge means that reading stopped at the key after these values, which needs a plain command.
	nextIsLarge bool
}

// readUntilLarge reads the values before the first one that is large, or is expected to be.
func (r *Reader) readUntilLarge(ctx context.Context, keys []string, isRemote bool, maxBytes int) (bulkRead, error) {
	if r.lastWasSmall.Load() {
		if isRemote {
			return r.readByPipeline(ctx, lists.Head(keys, r.budget.Width()))
		}
		return r.readByScript(ctx, keys, maxBytes, maxScriptElements)
	}

	// The last value was large, or this is the first read, so expect a large value.
	if r.isStringOrFields() {
		return bulkRead{nextIsLarge: true}, nil
	}

	// Count a collection's elements first, so that it isn't fetched if it exceeds the mapping's limit. With a maximum
	// of zero elements, the script stops at a collection instead of reading it.
	const onlyCountElements = 0
	return r.readByScript(ctx, keysForOneScript(keys, isRemote), maxBytes, onlyCountElements)
}

// keysForOneScript returns the leading keys that a script can access together. Remote keys may be in different slots.
func keysForOneScript(keys []string, isRemote bool) []string {
	if isRemote {
		return keys[:1]
	}
	return keys
}
