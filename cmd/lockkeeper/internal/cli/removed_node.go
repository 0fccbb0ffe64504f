package cli

import (
	"context"
	"slices"

	"github.com/redis/go-redis/v9"
)

// skipRemovedNode is a hook for the client of one cluster node. A node that was removed with redis-cli --cluster del-node
// keeps running, and answers CLUSTER SLOTS with an empty list. go-redis would accept that as the cluster's layout. The
// hook turns it into an error, so that go-redis asks the next node.
type skipRemovedNode struct{}

func (skipRemovedNode) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if err := next(ctx, cmd); err != nil {
			return err
		}

		if isEmptyLayout(cmd) {
			return noSlotsError{}
		}

		return nil
	}
}

// isEmptyLayout reports whether cmd returned a cluster layout without hash slots. Newer versions of go-redis try
// CLUSTER SHARDS before CLUSTER SLOTS.
func isEmptyLayout(cmd redis.Cmder) bool {
	switch cmd := cmd.(type) {
	case *redis.ClusterSlotsCmd:
		return len(cmd.Val()) == 0
	case *redis.ClusterShardsCmd:
		return !slices.ContainsFunc(cmd.Val(), func(shard redis.ClusterShard) bool { return len(shard.Slots) > 0 })
	}

	return false
}

func (skipRemovedNode) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessPipelineHook wraps next, because goredisconn doesn't pipeline lock requests past a hook that returns it unchanged.
func (skipRemovedNode) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { return next(ctx, cmds) }
}

// noSlotsError is the redis.Error that such a node returns for any key. Callers see it only if no node knows the layout.
type noSlotsError struct{}

func (noSlotsError) Error() string { return "CLUSTERDOWN Hash slot not served" }

func (noSlotsError) RedisError() {}
