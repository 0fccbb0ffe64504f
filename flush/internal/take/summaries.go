package take

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// addSummaries adds the summaries to ack.
func (c *Consumer) addSummaries(ack *ledger.Ack) {
	counts, mappingByKey := c.countSummarized()
	for _, key := range slices.Sorted(maps.Keys(counts)) {
		reason := fmt.Sprintf("summary of %d newer entries; see the lockkeeper_parked table for their reasons", counts[key])
		ack.Park(ledger.Mark{Key: key}, ledger.Cause{
			Table:    mappingByKey[key],
			Reason:   reason,
			Entry:    strconv.Itoa(summaryID),
			Kind:     ledger.TakenEntry,
			Unlisted: counts[key],
			Version:  strconv.FormatInt(c.listing.lastListed, 10), // lets a drop of the summary spare the listed entries
		})
	}
}

// countSummarized returns how many entries each summary represents, and the mapping that it names, by summaryKey.
func (c *Consumer) countSummarized() (counts map[string]int, mappingByKey map[string]string) {
	counts = make(map[string]int)
	mappingByKey = make(map[string]string)
	for _, mapping := range slices.Sorted(maps.Keys(c.listing.unlisted)) {
		key := c.summaryKey(mapping)
		counts[key] += c.listing.unlisted[mapping]
		mappingByKey[key] = mapping
	}
	return counts, mappingByKey
}

// summaryKey returns the Redis key under which a mapping's summary is parked, which is the mapping's key pattern. If
// the pattern has no placeholders, a request for all entries of that key therefore includes the summary.
func (c *Consumer) summaryKey(mapping string) string {
	for _, r := range c.job.Routes {
		if r.Name == mapping {
			return r.Mapper.Keys.Text
		}
	}
	return "lockkeeper_parked" // the mapping was removed or renamed, so its key pattern is unknown
}
