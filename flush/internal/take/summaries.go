package take

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A summary is one parked record in Redis that stands for all of a mapping's unlisted entries. A request to
// retry or drop it applies to all of them.
type summary struct {
	mapping string
	entries int
}

// summaryID is the entry ID of every summary.
const summaryID = 0

// addSummaries makes ack write the current summaries to Redis.
func (c *Consumer) addSummaries(ack *ledger.Ack) {
	summaries := c.summariesByKey()
	for _, key := range slices.Sorted(maps.Keys(summaries)) {
		entries := summaries[key].entries
		reason := fmt.Sprintf("summary of %d newer entries; see the lockkeeper_parked table for their reasons", entries)
		ack.Park(ledger.Mark{Key: key}, ledger.Cause{
			Table:    summaries[key].mapping,
			Reason:   reason,
			Entry:    strconv.Itoa(summaryID),
			Kind:     ledger.TakenEntry,
			Unlisted: entries,

			// A drop of the summary starts after this ID, so that it spares the listed entries.
			Version: strconv.FormatInt(c.listing.lastListedID, 10),
		})
	}
}

// summariesByKey returns the current summaries by summaryKey. Mappings with the same key share a summary,
// which names the last of them in alphabetical order.
func (c *Consumer) summariesByKey() map[string]summary {
	summaries := make(map[string]summary)
	for _, mapping := range slices.Sorted(maps.Keys(c.listing.unlisted)) {
		key := c.summaryKey(mapping)
		summaries[key] = summary{
			mapping: mapping,
			entries: summaries[key].entries + c.listing.unlisted[mapping],
		}
	}
	return summaries
}

// summaryKey returns the Redis key under which a mapping's summary is parked, which is the mapping's key
// pattern. If the pattern has no placeholders, a request for all entries of that key therefore includes the
// summary.
func (c *Consumer) summaryKey(mapping string) string {
	for _, r := range c.job.Routes {
		if r.Name == mapping {
			return r.Mapper.Keys.Text
		}
	}
	return "lockkeeper_parked" // the mapping was removed or renamed, so its key pattern is unknown
}
