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

// oneValueLimit is the byte limit for reading a single key. The script always returns its first value, whatever the size.
const oneValueLimit = 1

// readValueRound reads the values of the first few keys, at least one. It reads small values in bulk. If that stops
// at a large value, it reads that one value with a plain command.
func (r *Reader) readValueRound(ctx context.Context, keys []string, maxBytes int) ([]rows.Value, error) {
	// A round reads either local or remote keys, so it ends before the first key of the other kind.
	keys, isRemote := r.Redis.firstRun(keys)
	strategy := r.chooseStrategy(keys[0])
	if isRemote && strategy != smallByPipeline {
		// Only a pipeline can read keys from several hash slots.
		keys = keys[:1]
	}

	bulk, err := r.readBulk(ctx, strategy, keys, maxBytes)
	if err != nil {
		return nil, err
	}
	values := bulk.values
	if strategy == allByScript {
		return values, nil
	}

	if bulk.nextIsLarge {
		// The Conn is a Commander. Any other Conn starts with allByScript, and stays with it because lastWasSmall is
		// only set below.
		commander, _ := r.Redis.conn.(lockkeeper.Commander)
		largeKey := keys[len(values)]
		large, err := r.readByCommand(ctx, commander, largeKey)
		if err != nil {
			return nil, err
		}
		values = append(values, large)
	}

	// The sizes of these values determine the next round's strategy, and how many keys its pipeline reads (the width).
	lastSize := rows.Size(values[len(values)-1])
	r.lastWasSmall.Store(lastSize < largeValueBytes)
	if isRemote {
		r.budget.adjustWidth(len(values), rows.Size(values...), MaxBulkKeys)
	}
	return values, nil
}

// A readStrategy says which values a round expects, and how it reads them.
type readStrategy int

const (
	smallByScript   readStrategy = iota // small values of local keys
	smallByPipeline                     // small values of remote keys
	largeByCommand                      // a single large value
	allByScript                         // values of any size, because the Conn can't send plain commands
)

// chooseStrategy assumes that the next values are about as large as the last one.
func (r *Reader) chooseStrategy(firstKey string) readStrategy {
	_, hasCommands := r.Redis.conn.(lockkeeper.Commander)
	expectSmall := r.lastWasSmall.Load()

	switch {
	case expectSmall && r.Redis.isRemote(firstKey):
		return smallByPipeline
	case !hasCommands:
		return allByScript
	case expectSmall:
		return smallByScript
	default:
		return largeByCommand
	}
}

// A bulkRead holds the values of the first few keys of a request.
type bulkRead struct {
	values []rows.Value

	// nextIsLarge means that reading stopped at the key after these values, which needs a plain command.
	nextIsLarge bool
}

// readBulk reads the values that come before the first large one.
func (r *Reader) readBulk(
	ctx context.Context, strategy readStrategy, keys []string, maxBytes int,
) (bulkRead, error) {
	switch strategy {
	case smallByScript:
		return r.readByScript(ctx, keys, maxBytes, maxScriptElements)
	case smallByPipeline:
		return r.readByPipeline(ctx, lists.Head(keys, r.budget.Width()))
	case largeByCommand:
		return r.findLargeKey(ctx, keys, maxBytes)
	default: // allByScript
		return r.readByScript(ctx, keys, maxBytes, r.Mapper.Limit)
	}
}

// findLargeKey stops at the first key to read with a plain command. For collections, the script first counts
// the elements, so that a key with more than the mapping's limit is not fetched.
func (r *Reader) findLargeKey(ctx context.Context, keys []string, maxBytes int) (bulkRead, error) {
	if r.isStringOrFields() {
		return bulkRead{nextIsLarge: true}, nil
	}

	// With a limit of zero elements, the script stops before a collection instead of reading it.
	const onlyCountElements = 0
	return r.readByScript(ctx, keys, maxBytes, onlyCountElements)
}
