package cli

import (
	"context"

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
		if slots, ok := cmd.(*redis.ClusterSlotsCmd); ok && len(slots.Val()) == 0 {
			return noSlotsError{}
		}
		return nil
	}
}

func (skipRemovedNode) DialHook(next redis.DialHook) redis.DialHook { return next }

func (skipRemovedNode) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// noSlotsError is the redis.Error that such a node returns for any key. Callers see it only if no node knows the layout.
type noSlotsError struct{}

func (noSlotsError) Error() string { return "CLUSTERDOWN Hash slot not served" }

func (noSlotsError) RedisError() {}
