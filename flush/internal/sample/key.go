package sample

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Key is a key with some of its content.
type Key struct {
	Name, Type string
	Size       int64    // how many elements it has
	Pairs      []string // alternating names and values, with "" where the type has none; see lua/sample.lua
	Groups     []string // the consumer groups of a stream
	Expires    bool
}

// The indexes within one pair of Key.Pairs.
const (
	nameSide  = 0
	valueSide = 1
)

// IsHyperLogLog reports whether a string was made by PFADD.
func (k Key) IsHyperLogLog() bool {
	if k.Type != rows.String || len(k.Pairs) != 2 {
		return false
	}
	// A string has one pair, with an empty name. The byte after HYLL selects the dense or sparse encoding.
	content := k.Pairs[valueSide]
	return strings.HasPrefix(content, "HYLL\x00") || strings.HasPrefix(content, "HYLL\x01")
}

// IsSequence reports whether the key is a list or a stream.
func (k Key) IsSequence() bool { return k.Type == rows.List || k.Type == rows.Stream }

// ListNames returns the names of the fields or the members of some keys.
func ListNames(keys []Key) []string { return listTexts(keys, nameSide) }

// ListValues returns the values, scores or elements of some keys.
func ListValues(keys []Key) []string { return listTexts(keys, valueSide) }

// listTexts returns the first or the second text of each pair.
func listTexts(keys []Key, side int) (texts []string) {
	for _, k := range keys {
		for pair := range slices.Chunk(k.Pairs, 2) {
			texts = append(texts, pair[side])
		}
	}
	return texts
}

// IsTruncated reports whether the sample has only the beginning of a value.
func IsTruncated(v string) bool { return len(v) >= MaxBytes }

var (
	// SerializedAsJSON matches "ann", Jackson's ["java.lang.Long",5] and Fastjson's 5L.
	SerializedAsJSON = regexp.MustCompile(`(?s)^(".*"|\["[a-z][\w.]*\.[A-Z][\w$]*",.*\]|-?\d+L)$`)

	// sameInJSON matches what looks the same with and without a JSON serializer: the empty string, numbers,
	// booleans, null, objects and arrays.
	sameInJSON = regexp.MustCompile(`^(|[-\d.E]+|true|false|null|(?s:[{[].*))$`)
)

// RemoveQuotes decodes the keys as a mapping would. isQuoted reports that most names or values are
// JSON-encoded, so that the mapping needs "quoted: true".
func RemoveQuotes(keys []Key) (plain []Key, isQuoted bool) {
	isQuoted = areQuoted(ListNames(keys)) || areQuoted(ListValues(keys))
	for _, k := range keys {
		k.Pairs = slices.Clone(k.Pairs)
		for i, text := range k.Pairs {
			if isQuoted {
				text = rows.ReadQuoted(value.Text, text)
			}
			k.Pairs[i] = standardizeObject(text)
		}
		plain = append(plain, k)
	}
	return plain, isQuoted
}

// standardizeObject converts an object such as Fastjson's {"n":1L} to valid JSON. Other text stays as it is.
func standardizeObject(text string) string {
	if strings.HasPrefix(text, "{") && !json.Valid([]byte(text)) {
		return rows.ReadQuoted(value.JSON, text)
	}
	return text
}

// areQuoted reports whether the strings that are clearly JSON-encoded outnumber those that clearly aren't.
func areQuoted(texts []string) bool {
	var quoted, plain int
	for _, text := range texts {
		if SerializedAsJSON.MatchString(text) {
			quoted++
		} else if !sameInJSON.MatchString(text) {
			plain++
		}
	}
	return quoted > plain
}
