package source

import (
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A cluster derives a key's hash slot from its name, or only from its hash tag (the part in braces) if it
// has one. This file works backward: it makes up names that land in a given slot, or outside it.

// KeyOutsideSlot returns a key that matches the pattern and is in another slot than ownKey, or "" if there is none.
func KeyOutsideSlot(p *rows.Pattern, ownKey string) string {
	// Try several keys, such as player:1 to player:3, because one may hash to ownKey's slot by chance.
	for _, digit := range []string{"1", "2", "3"} {
		placeholderValues := slices.Repeat([]string{digit}, len(p.Parts))
		key := p.Key(placeholderValues)
		if script.Slot(key) != script.Slot(ownKey) {
			return key
		}
	}
	return ""
}

// KeyInSlot returns the name of a job key in the given slot. It starts with a hash tag such as {lockkeeper:4711}, using
// the smallest number that hashes to the slot. A lock client's ACL permissions cover such keys.
func (r *Redis) KeyInSlot(slot uint16, suffix string) string {
	// The prefix goes inside a new hash tag, which braces of its own would cut short.
	prefix := strings.ReplaceAll(r.job.Prefix, "{", "")
	prefix = strings.ReplaceAll(prefix, "}", "")

	r.tagsOnce.Do(func() { r.tagNumbers = findTagNumbers(prefix) })
	return numberedTag(prefix, r.tagNumbers[slot]) + ":flush:" + r.job.Name + ":" + suffix
}

func numberedTag(prefix string, n int32) string { return "{" + prefix + strconv.Itoa(int(n)) + "}" }

// findTagNumbers returns, for each slot, the smallest positive number whose numberedTag hashes to that slot.
func findTagNumbers(prefix string) []int32 {
	numbers := make([]int32, script.Slots)
	found := 0
	for n := int32(1); found < script.Slots; n++ {
		if slot := script.Slot(numberedTag(prefix, n)); numbers[slot] == 0 {
			numbers[slot] = n
			found++
		}
	}
	return numbers
}

// keyOfSlot returns a routing key: a name that directs a request to a hash slot. The key never exists. Its name ends like
// that of a canary key, so that the same ACL rule covers both.
func (r *Redis) keyOfSlot(slot uint16) string {
	return r.KeyInSlot(slot%script.Slots, "walk:lk-witness")
}

// routingKeys returns two routing keys for a slot. While the slot is migrating, a cluster rejects a request for two
// missing keys, whereas it redirects a request for one.
func (r *Redis) routingKeys(slot uint16) []string {
	return []string{r.keyOfSlot(slot), r.KeyInSlot(slot, "walk:other:lk-witness")}
}

// ownRoutingKeys is routingKeys for the job's own slot.
func (r *Redis) ownRoutingKeys() []string {
	return []string{r.job.OwnKey + ":lk-probe", r.job.OwnKey + ":other:lk-probe"}
}
