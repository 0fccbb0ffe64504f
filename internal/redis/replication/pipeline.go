package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Redis Cluster pipeline contains scripts for many hash slots. Replication preserves order, so one WAIT after a later
// write covers every script that ran on the same primary. Each script reports which primary ran it.

var serverWrapper = script.Text(luaFiles, "server")

// WithServerID wraps s so that its reply identifies the primary. Pass the replies to AwaitAll.
func WithServerID(s *script.Script) *script.Script { return s.Inside(serverWrapper) }

// CanIdentifyServer reports whether AwaitAll works for the server of key. It doesn't if scripts can't call INFO, because
// a separate INFO can't identify the server that ran a script.
func (r *Replicas) CanIdentifyServer(ctx context.Context, key string) bool {
	plan, err := r.planFor(ctx, key)
	return err == nil && !plan.plainInfo
}

// AwaitAll waits for the replication of WithServerID scripts that have already run, and returns their unwrapped replies.
// keys contains each script's first key. AwaitAll runs touch on every primary that has replicas, using one of those keys,
// so touch must always write.
func (r *Replicas) AwaitAll(ctx context.Context, touch *script.Script, keys []string, replies []any) ([]any, error) {
	inner := make([]any, len(replies))
	keyByServer := make(map[string]string)
	for i, reply := range replies {
		parts, _ := reply.([]any)
		if len(parts) != 2 {
			return nil, fmt.Errorf("unexpected reply %v", reply)
		}

		inner[i] = parts[1]
		id, mayHaveReplicas := parts[0].(string)
		// Prefer the highest slot, whose plan is likely to be cached. redis-cli also migrates the lowest slots first.
		if other, has := keyByServer[id]; mayHaveReplicas && (!has || script.Slot(keys[i]) > script.Slot(other)) {
			keyByServer[id] = keys[i]
		}
	}

	servers := slices.Collect(maps.Keys(keyByServer))
	failures, unconfirmed := make([]error, len(servers)), make([]error, len(servers))
	var waits sync.WaitGroup
	for i, id := range servers {
		waits.Go(func() {
			_, err := r.run(ctx, touch, []string{keyByServer[id]}, nil, Need{replID: id})
			switch {
			case errors.Is(err, ErrCantWait):
				unconfirmed[i] = err
			case err == nil && id == "":
				unconfirmed[i] = errUnnamedServer
			default:
				failures[i] = err
			}
		})
	}
	waits.Wait()

	return inner, cmp.Or(cmp.Or(failures...), cmp.Or(unconfirmed...))
}

var errUnnamedServer = fmt.Errorf("%w: a server does not expose its replication ID to scripts", ErrCantWait)
