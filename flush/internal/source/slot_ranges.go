package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/script"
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
	ranges, _ := r.readSlotRanges(ctx) // fails behind a proxy
	primaries := make([]string, script.Slots)
	for slot := range primaries {
		primaries[slot] = strconv.Itoa(slot / assumedRangeSize)
	}
	for _, s := range ranges {
		for slot := max(0, s.First); slot <= min(s.Last, script.Slots-1); slot++ {
			primaries[slot] = cmp.Or(s.Primary, primaries[slot])
		}
	}
	return primaries
}
