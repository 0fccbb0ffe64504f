package flushstate

import (
	"crypto/sha256"
	"encoding/base32"
	"fmt"
	"strings"
	"time"
)

// Each slot has a staging log: the batches that a flush has taken from its keys. The database records the last batch
// that it has written, and Redis the last one that it has dropped. If the two do not fit together, the IDs of these
// batches tell which server has gone back in time, and how far.
//
// An ID begins with its generation, which grows whenever a loss is accepted. A series is a run of batches whose entries are
// counted together: if the database is at 70 and Redis has dropped 100 of the same series, up to 30 entries are lost.

// A stamp is the end of a batch's ID. Earlier releases write none, and read an ID as any text. In the ID, a dot comes before
// each field: 0-RANDOM.SERIE.6b000000.a.3c.100 ends 10 busy seconds after a rest of 60, with 100 entries so far.
type stamp struct {
	series  string // stands for the generation, and for the ID before the first batch that the numbers count
	at      int64  // when the batch was taken, in seconds by the clock of Redis
	busy    int64  // for how many seconds batches have been taken since the last rest
	rest    int64  // how many seconds that rest had; a rest is longer than FailoverLoss
	entries int64  // at most so many were taken in the series, with those of this batch
}

const stampFormat = "%s %x %x %x %d"

func parseStamp(id string) (s stamp, isStamped bool) {
	_, text, _ := strings.Cut(id, ".")
	_, err := fmt.Sscanf(strings.ReplaceAll(text, ".", " "), stampFormat, &s.series, &s.at, &s.busy, &s.rest, &s.entries)
	return s, err == nil
}

// busySince returns for how many seconds at most the batches after an earlier one were taken. A rest before the first of
// them does not count, because the replica of an idle job is not behind.
func (s stamp) busySince(earlier stamp) int64 {
	if began := s.at - s.busy; earlier.at >= began-s.rest { // the earlier one is the last before the rest, or came after it
		return s.at - max(began, earlier.at)
	}
	if earlier.at == 0 { // it has no stamp, so only the last rest is known
		return s.busy + s.rest
	}
	return s.at - earlier.at
}

func generationOf(id string) string {
	generation, _, _ := strings.Cut(id, "-")
	return generation
}

// countFrom returns the stamp from which the successors of the batch id go on counting, in a generation. That is its own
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
	followsRest := s.entries == 0 || pause > int64(FailoverLoss.Seconds())
	if followsRest {
		s.busy, s.rest = 0, pause
	} else {
		s.busy += pause
	}
	return id + "." + strings.ReplaceAll(fmt.Sprintf(stampFormat, s.series, now.Unix(), s.busy, s.rest, s.entries), " ", ".")
}

// A Mismatch is a slot whose staging log lacks the position of the database.
type Mismatch struct {
	Written string // the ID of the last batch that the database has; "0" if it has none
	Left    int    // the entries of that batch that it lacks
	Dropped string // the ID of the last batch that Redis has dropped; "0" if there is none
}

// A Presence says whether a database has the entries of a staged batch whose log does not fit its position.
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
	case batch.series == last.series, written == "0", last.at > 0 && isLater: // "0": the database has no batch
		return Unwritten
	}
	return PerhapsWritten
}

// The servers that can have gone back in time. These texts are stored, and are part of the status.
const (
	OlderDatabase = "database" // it lacks entries that have left Redis
	OlderRedis    = "redis"    // it has entries again that are written
)

// A Gap is the evidence about staging logs that do not fit the database.
type Gap struct {
	Older   string        // OlderDatabase or OlderRedis; "" if that is unknown, and then the numbers are too
	Entries int64         // at most so many are lost, or are back
	Lasts   time.Duration // at most, from the state of the older server to the last of these entries; 0 if that is unknown
	Busy    time.Duration // the same, without a rest before the first of them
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
func MeasureGap(mismatches []Mismatch, failedOverAt int64) Gap {
	var g Gap
	var olderAt, first, last int64 // the latest batch of the older server; the earliest and the latest end of a slot's gap
	for i, m := range mismatches {
		older, from, to := m.compare()
		if older == "" || (i > 0 && older != g.Older) {
			return Gap{}
		}
		if i == 0 || to.at < first {
			first = to.at
		}
		olderAt, last = max(olderAt, from.at), max(last, to.at)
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
