package rows

import (
	"cmp"
	"math"
	"strconv"
	"strings"
)

// A Tail has the entries of a stream that follow an ID.
type Tail struct {
	After   string // the ID after which reading began; "" for the start of the stream
	Entries []Entry
	HasMore bool // more entries probably follow
}

// LastID returns the ID up to which the stream was read.
func (t *Tail) LastID() string {
	if len(t.Entries) == 0 {
		return t.After
	}
	return t.Entries[len(t.Entries)-1].ID
}

// An Entry is one entry of a stream.
type Entry struct {
	ID     string
	Fields []string // name, value, name, value
}

// CompareIDs compares two stream entry IDs, such as 1526919030474-55.
func CompareIDs(a, b string) int {
	aMillis, aSequence := parseID(a)
	bMillis, bSequence := parseID(b)
	return cmp.Or(cmp.Compare(aMillis, bMillis), cmp.Compare(aSequence, bSequence))
}

// IDBefore returns the ID directly before id. The lowest ID, 0-0, is returned unchanged.
func IDBefore(id string) string {
	millis, sequence := parseID(id)
	switch {
	case sequence > 0:
		sequence--
	case millis > 0:
		millis--
		sequence = math.MaxUint64
	}
	return strconv.FormatUint(millis, 10) + "-" + strconv.FormatUint(sequence, 10)
}

// parseID splits an ID into its timestamp and sequence number. It ignores errors, because IDs come from Redis.
func parseID(id string) (millis, sequence uint64) {
	left, right, _ := strings.Cut(id, "-")
	millis, _ = strconv.ParseUint(left, 10, 64)
	sequence, _ = strconv.ParseUint(right, 10, 64)
	return millis, sequence
}
