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

// CompareIDs compares two IDs of entries, such as 1526919030474-55.
func CompareIDs(a, b string) int {
	aMillis, aSeq := parseID(a)
	bMillis, bSeq := parseID(b)
	return cmp.Or(cmp.Compare(aMillis, bMillis), cmp.Compare(aSeq, bSeq))
}

func parseID(id string) (ms, n uint64) {
	left, right, _ := strings.Cut(id, "-")
	ms, _ = strconv.ParseUint(left, 10, 64) // the server made the ID, so it is valid
	n, _ = strconv.ParseUint(right, 10, 64)
	return ms, n
}

// IDBefore returns the ID directly before id.
func IDBefore(id string) string {
	ms, n := parseID(id)
	switch {
	case n > 0:
		n--
	case ms > 0:
		ms--
		n = math.MaxUint64
	}
	return strconv.FormatUint(ms, 10) + "-" + strconv.FormatUint(n, 10)
}
