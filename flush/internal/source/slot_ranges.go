package source

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// readSlotRanges returns the cluster's slot ranges in order, or nil if all of the job's keys are on one server.
func (r *Redis) readSlotRanges(ctx context.Context) ([]script.SlotRange, error) {
	remote, err := r.HasRemoteKeys(ctx)
	if err != nil {
		return nil, err
	}
	if !remote {
		return nil, nil
	}
	if r.hasOneAddress() {
		return nil, errors.New("the keys are sharded behind a single address, so the worker can't subscribe on each shard")
	}
	return r.queryClusterSlots(ctx)
}

// queryClusterSlots runs CLUSTER SLOTS and parses its reply.
func (r *Redis) queryClusterSlots(ctx context.Context) ([]script.SlotRange, error) {
	conn, err := r.clusterConn()
	if err != nil {
		return nil, err
	}

	// CLUSTER SLOTS is sent as a plain command, because it crashes Valkey 8.0.0 when a script calls it. The Conn routes every
	// command by a key. Any node can answer this one, so "SLOTS" is passed in the key's place.
	reply, err := r.tryCommand(ctx, conn, "CLUSTER", "SLOTS", nil)
	if err != nil {
		return nil, err
	}
	refusal, isRefused := reply.(error)
	if isRefused {
		return nil, fmt.Errorf("CLUSTER SLOTS failed: %w", refusal)
	}
	ranges := script.ParseSlotRanges(reply)
	if ranges == nil {
		return nil, UnexpectedReply(reply)
	}
	return ranges, nil
}

// assumedRangeSize is how many consecutive slots are assumed to share a primary when the cluster layout is unavailable.
const assumedRangeSize = 256

// ReadPrimaries returns a name for the primary of each hash slot, indexed by slot. If the layout is unavailable, it makes
// up one name for every assumedRangeSize slots.
func (r *Redis) ReadPrimaries(ctx context.Context) []string {
	primaries := make([]string, script.Slots)
	for slot := range primaries {
		primaries[slot] = strconv.Itoa(slot / assumedRangeSize)
	}

	ranges, err := r.readSlotRanges(ctx)
	if err != nil {
		// This is normal behind a proxy, so keep the made-up names.
		return primaries
	}

	for _, slots := range ranges {
		if slots.Primary == "" {
			continue
		}
		first := max(slots.First, 0)
		last := min(slots.Last, script.Slots-1)
		for slot := first; slot <= last; slot++ {
			primaries[slot] = slots.Primary
		}
	}
	return primaries
}
