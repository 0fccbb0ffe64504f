package source

import (
	"context"

	"github.com/lockkeeper/lockkeeper"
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

// readValueRound reads the values of the first few keys. It reads small values in bulk, with the script or a pipeline. If
// that stops at a large value, it reads that one value with a plain command.
func (r *Reader) readValueRound(ctx context.Context, keys []string, maxBytes int) ([]rows.Value, error) {
	keys, remote := r.Redis.firstRun(keys)
	commander, hasCommands := r.Redis.conn.(lockkeeper.Commander)
	expectSmall := r.lastWasSmall.Load()
	usePipeline := remote && expectSmall
	if remote && !usePipeline { // one script can't read keys from several slots
		keys = keys[:1]
	}
	if !usePipeline && !hasCommands { // the script must read large values too
		values, _, err := r.readByScript(ctx, keys, maxBytes, r.Mapper.Limit)
		return values, err
	}
	var values []rows.Value
	var nextIsLarge bool
	var err error
	switch {
	case usePipeline:
		values, nextIsLarge, err = r.readByPipeline(ctx, keys[:min(len(keys), r.budget.Width())])
	case expectSmall:
		values, nextIsLarge, err = r.readByScript(ctx, keys, maxBytes, maxScriptElements)
	case r.isStringOrFields(): // probably large, and there are no elements to count first
		nextIsLarge = true
	default: // probably a large collection
		const onlyCountElements = 0 // with this limit, the script stops before a collection instead of reading it
		values, nextIsLarge, err = r.readByScript(ctx, keys, maxBytes, onlyCountElements)
	}
	if err != nil {
		return nil, err
	}
	if nextIsLarge {
		large, err := r.readByCommand(ctx, commander, keys[len(values)])
		if err != nil {
			return nil, err
		}
		values = append(values, large...)
	}
	r.lastWasSmall.Store(rows.Size(values[len(values)-1]) < largeValueBytes)
	if remote {
		r.budget.adjustWidth(len(values), rows.Size(values...), MaxBulkKeys)
	}
	return values, nil
}
