package rows

import (
	"cmp"
	"math"
	"strconv"
	"strings"
)

// A Value holds the data that was read from one Redis key. The zero Value means that the key does not exist.
type Value struct {
	Type string // the reply of TYPE; if it isn't the type that the mapping expects, the other fields are empty

	// Texts depends on the type:
	//   - hash: the values of Mapper.Fields, or all names and values with Mapper.ReadsAllFields
	//   - string: its value
	//   - set or list: its elements
	//   - sorted set: alternating members and scores
	//   - stream, during a scan: its last ID and its length
	Texts   []string
	Missing []bool // for a hash, whether each field in Texts is missing; nil if none is
	Count   int    // the number of elements, which is set even if there were too many to read

	OtherFields []string // if a hash lacks a mapped field, its unmapped fields as alternating names and values
	Tail        *Tail    // for a stream, the entries that were read
}

// Exists reports whether Redis has the key.
func (v *Value) Exists() bool { return v.Type != "" }

// Has reports whether Texts[i] holds a value, as opposed to standing in for a missing hash field.
func (v *Value) Has(i int) bool { return v.Missing == nil || !v.Missing[i] }

// textOverhead is the estimated memory cost of a string, in addition to its bytes.
const textOverhead = 16

// Size estimates the memory used by values, in bytes. The Lua scripts use the same formula.
func Size(values ...Value) int {
	size := 0
	for i := range values {
		v := &values[i]
		for n, text := range v.Texts {
			if v.Has(n) {
				size += TextSize(text)
			}
		}
		if v.Tail != nil {
			for _, e := range v.Tail.Entries {
				size += TextSize(e.ID) + TextSize(e.Fields...)
			}
		}
	}
	return size
}

// TextSize estimates the memory used by strings, in bytes.
func TextSize(texts ...string) int {
	size := 0
	for _, text := range texts {
		size += textOverhead + len(text)
	}
	return size
}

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

// lookupField returns the first value with this name in a list of names and values.
func lookupField(pairs []string, name string) (text string, exists bool) {
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i] == name {
			return pairs[i+1], true
		}
	}
	return "", false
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

// shortScore returns the shortest text for a score, such as 0.1. Redis before version 7.2
// and some clients write 0.10000000000000001.
func shortScore(text string) string {
	score, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return text
	}
	if math.IsInf(score, 1) {
		return "inf"
	}
	if math.IsInf(score, -1) {
		return "-inf"
	}
	format := byte('f')
	if strings.Contains(text, "e") {
		format = 'e'
	}
	if short := strconv.FormatFloat(score, format, -1, 64); len(short) < len(text) {
		return short
	}
	return text
}

// longScore writes a score as Redis before version 7.2 does.
func longScore(text string) string {
	score, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return text
	}
	if math.IsInf(score, 0) {
		return shortScore(text)
	}
	return formatLongScore(score)
}

// formatLongScore formats a score with 17 significant digits, as Redis before 7.2 does.
func formatLongScore(score float64) string { return strconv.FormatFloat(score, 'g', 17, 64) }
