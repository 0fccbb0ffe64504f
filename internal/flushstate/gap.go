package flushstate

import (
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"strings"
	"time"
)

// Each hash slot has a staging log of the batches consumed from its keys. The database records the last batch written, and
// Redis records the last batch dropped from the log. If they disagree, the two batch IDs show which server was rolled back,
// and how far.
//
// An ID begins with its generation, which grows whenever a loss is accepted. A series is a run of batches whose entries are
// counted together: if the database is at 70 and Redis has dropped 100 of the same series, up to 30 entries are lost.

// A stamp is the dot-separated suffix of a batch ID. Batches that early releases staged have none. For example,
// 0-RANDOM.SERIE.6b000000.a.3c.100 was staged after 60 idle and then 10 busy seconds, with 100 entries in the series so far.
// The fields are stored in the order below, with at, busy and idle in hexadecimal.
type stamp struct {
	series  string // a hash of the generation, and of the batch ID that precedes the series
	at      int64  // when the batch was staged, in seconds by the Redis clock
	busy    int64  // seconds since the last idle period
	idle    int64  // the length of that period, in seconds; only a pause longer than FailoverLoss counts as one
	entries int64  // an upper bound on the entries in the series, including this batch
}

// noBatch is the ID that precedes the first batch.
const noBatch = "0"

const stampFormat = "%s %x %x %x %d"

func parseStamp(id string) (s stamp, isStamped bool) {
	_, text, _ := strings.Cut(id, ".")
	_, err := fmt.Sscanf(strings.ReplaceAll(text, ".", " "), stampFormat, &s.series, &s.at, &s.busy, &s.idle, &s.entries)
	return s, err == nil
}

// busySince returns an upper bound on the seconds of activity since an earlier batch. An idle period right after that batch
// doesn't count, because an idle job's replica isn't behind.
func (s stamp) busySince(earlier stamp) int64 {
	if began := s.at - s.busy; earlier.at >= began-s.idle { // the earlier one is the last before the idle period, or came after it
		return s.at - max(began, earlier.at)
	}

	if earlier.at == 0 { // it has no stamp, so only the last idle period is known
		return s.busy + s.idle
	}

	return s.at - earlier.at
}

func generationOf(id string) string {
	generation, _, _ := strings.Cut(id, "-")
	return generation
}

// countFrom returns the stamp from which the successors of the batch id continue counting, in a generation. That is its own
// stamp. If it has none, or is of another generation, a new series begins with 0 entries.
func countFrom(id, generation string) stamp {
	s, isStamped := parseStamp(id)
	if isStamped && generationOf(id) == generation {
		return s
	}

	sum := sha256.Sum256([]byte(generation + " " + id))
	return stamp{series: base32.StdEncoding.EncodeToString(sum[:])[:5], at: s.at}
}

// StampBatch adds a stamp to the ID of the batch that the database gets after another one. The script that takes the batch has to add
// its entries to the last number.
func StampBatch(id, previous string, now time.Time) string {
	s := countFrom(previous, generationOf(id))
	pause := max(0, now.Unix()-s.at)
	wasIdle := s.entries == 0 || pause > int64(FailoverLoss.Seconds())
	if wasIdle {
		s.busy = 0
		s.idle = pause
	} else {
		s.busy += pause
	}

	return id + "." + strings.ReplaceAll(fmt.Sprintf(stampFormat, s.series, now.Unix(), s.busy, s.idle, s.entries), " ", ".")
}

// A Mismatch is a slot whose staging log lacks the position of the database.
type Mismatch struct {
	Written string // the ID of the last batch that the database has; "0" if it has none
	Left    int    // the entries of that batch that it lacks
	Dropped string // the ID of the last batch that Redis has dropped; "0" if there is none
}

// A Presence says whether a database has the entries of a staged batch whose log does not match its position.
type Presence int

// The presences.
const (
	Unwritten       Presence = iota // the batch was taken after the last one that the database has
	ProbablyWritten                 // the database has a later batch of the same series
	PerhapsWritten
)

// JudgePresence compares a batch with the last one that the database has. The job has moved to that database at movedAt, and
// the rows of an earlier batch may have come along without their position.
func JudgePresence(id, written string, movedAt time.Time) Presence {
	batch, isStamped := parseStamp(id)
	last := countFrom(written, generationOf(id))
	isLater := batch.at > last.at || parseInt(generationOf(id)) > parseInt(generationOf(written))
	switch {
	case isStamped && batch.series == last.series && batch.entries <= last.entries:
		return ProbablyWritten
	case !isStamped || batch.at <= movedAt.Unix():
		return PerhapsWritten
	case batch.series == last.series, written == noBatch, last.at > 0 && isLater:
		return Unwritten
	}

	return PerhapsWritten
}

// The servers that can be rolled back. These texts are stored, and are part of the status.
const (
	OlderDatabase = "database" // it lacks entries that have left Redis
	OlderRedis    = "redis"    // it has entries again that are written
)

// A Gap is the evidence about staging logs that do not match the database.
type Gap struct {
	Older   string        // OlderDatabase or OlderRedis; "" if that is unknown, and then the numbers are too
	Entries int64         // at most so many are lost, or are back
	Lasts   time.Duration // at most, from the state of the older server to the last of these entries; 0 if that is unknown
	Busy    time.Duration // the same, without an idle period before the first of them
	Until   time.Time     // when the last of them was taken

	HasFailedOver bool // a replica has taken the database's place since then
}

// IsSizeKnown reports whether the numbers of the gap are known.
func (g Gap) IsSizeKnown() bool { return g.Older != "" }

// compare returns the server that is older in this slot, and the stamps of both. from is that of the older one. It first
// tries whether the dropped batch continues the series of the written one, and then the reverse.
func (m Mismatch) compare() (older string, from, to stamp) {
	to, isStamped := parseStamp(m.Dropped)
	from = countFrom(m.Written, generationOf(m.Dropped))
	if isStamped && from.series == to.series && from.entries <= to.entries {
		from.entries -= int64(m.Left)
		return OlderDatabase, from, to
	}

	to, isStamped = parseStamp(m.Written)
	from = countFrom(m.Dropped, generationOf(m.Written))
	if isStamped && from.series == to.series {
		return OlderRedis, from, to
	}

	return "", stamp{}, stamp{}
}

// MeasureGap adds up the mismatches of a job, of which there must be one. failedOverAt is Locations.FailedOverAt.
//
// Durations are measured between the times at which batches were staged in Redis, not committed. One second of commits
// just after a database outage can therefore span the whole outage, and losing it can halt the take mappings.
func MeasureGap(mismatches []Mismatch, failedOverAt int64) Gap {
	var g Gap
	var olderAt int64     // the time of the older server's latest batch
	var first, last int64 // the earliest and latest times at which a slot's gap ends
	for i, m := range mismatches {
		older, from, to := m.compare()
		if older == "" || (i > 0 && older != g.Older) {
			return Gap{}
		}

		if i == 0 || to.at < first {
			first = to.at
		}

		olderAt = max(olderAt, from.at)
		last = max(last, to.at)
		g.Older = older
		g.Entries += to.entries - from.entries
		g.Busy = max(g.Busy, time.Duration(to.busySince(from))*time.Second)
	}

	g.Busy = max(g.Busy, time.Duration(last-first)*time.Second) // on a cluster, each slot may have had only one batch
	if olderAt > 0 {
		g.Lasts = max(time.Duration(last-olderAt)*time.Second, g.Busy, time.Second)
	}

	g.Until = time.Unix(last, 0).UTC()
	g.HasFailedOver = failedOverAt >= g.Until.UnixMicro()
	return g
}
