package script

import (
	"cmp"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// Slots is the number of hash slots of a Redis Cluster.
const Slots = 16384

// Slot returns the hash slot of a key in a Redis Cluster, where the keys of one request
// must have the same: the CRC16 (XMODEM) of the key or its hash tag, modulo Slots.
func Slot(key string) uint16 {
	if tag := core.HashTag(key); tag != "" {
		key = tag
	}

	var crc uint16
	for i := range len(key) {
		crc ^= uint16(key[i]) << 8
		for range 8 {
			carry := crc >> 15
			crc = crc<<1 ^ carry*0x1021
		}
	}

	return crc % Slots
}

// A SlotRange is a range of slots with its primary.
type SlotRange struct {
	First, Last int64
	Primary     string // its ID
}

// ParseSlotRanges reads the reply of CLUSTER SLOTS, and returns the ranges in their order, or nil for another reply:
// https://redis.io/docs/latest/commands/cluster-slots/
func ParseSlotRanges(reply any) (ranges []SlotRange) {
	list, _ := reply.([]any)
	for _, item := range list {
		fields, _ := item.([]any)
		if len(fields) < 3 {
			return nil
		}

		primary := Texts(fields[2]) // host, port and ID
		if len(primary) < 3 {
			return nil
		}

		ranges = append(ranges, SlotRange{Number(fields[0]), Number(fields[1]), primary[2]})
	}

	slices.SortFunc(ranges, func(a, b SlotRange) int { return cmp.Compare(a.First, b.First) })
	return ranges
}

// LastSlots returns the last slot of each primary. A rebalancing moves the first ones first.
func LastSlots(ranges []SlotRange) []uint16 {
	var slots []uint16
	isSeen := make(map[string]bool)
	for _, s := range slices.Backward(ranges) {
		if !isSeen[s.Primary] {
			isSeen[s.Primary] = true
			slots = append(slots, uint16(s.Last))
		}
	}

	return slots
}
