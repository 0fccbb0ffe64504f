package script

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// Slots is the number of hash slots of a Redis Cluster.
const Slots = 16384

// Slot returns a key's Redis Cluster hash slot: the CRC16 (XMODEM) of the key or its hash tag, modulo Slots. All keys
// in a cluster request must share a slot.
func Slot(key string) uint16 {
	if tag := core.HashTag(key); tag != "" {
		key = tag
	}

	// This is the bytewise form of the CRC. Its polynomial is x^16 + x^12 + x^5 + 1, so each term takes one shift. The
	// term x^12 also feeds the high half of a byte's quotient back into its low half.
	var crc uint16
	for i := range len(key) {
		quotient := crc>>8 ^ uint16(key[i])
		quotient ^= quotient >> 4
		crc = crc<<8 ^ quotient<<12 ^ quotient<<5 ^ quotient
	}

	return crc % Slots
}

// A SlotRange is a range of slots with its primary.
type SlotRange struct {
	First, Last int64
	Primary     string // node ID
	Addr        string // the primary's host:port; the host is empty if the cluster doesn't announce one
}

// ParseSlotRanges parses a CLUSTER SLOTS reply into sorted ranges. It returns nil for a malformed reply. See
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

		port := Number(fields[2].([]any)[1])
		ranges = append(ranges, SlotRange{
			First: Number(fields[0]), Last: Number(fields[1]),
			Primary: primary[2], Addr: net.JoinHostPort(primary[0], strconv.FormatInt(port, 10)),
		})
	}

	slices.SortFunc(ranges, func(a, b SlotRange) int { return cmp.Compare(a.First, b.First) })
	return ranges
}

// LastSlots returns each primary's highest slot. Rebalancing migrates the lowest slots first.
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
