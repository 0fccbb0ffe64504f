package rows

import (
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
)

// digestBytes is the length to which the SHA-1 hash is truncated.
const digestBytes = 10

// Digest returns a short fingerprint of an existing Redis key's value, which scans use to detect changes.
// Digests are stored in Redis, so changing the algorithm would cause every key to be flushed again.
func (m *Mapper) Digest(v *Value) string {
	// The contents of a Redis key aren't read if it has the wrong type or is too large, so describe that instead.
	if v.Type != m.Type {
		return "a " + v.Type
	}
	if v.Count > m.Limit {
		return fmt.Sprint("too many: ", v.Count)
	}

	switch m.Source {
	case Hash:
		return m.digestHash(v)
	case Set:
		// Redis returns the members in any order.
		members := slices.Clone(v.Texts)
		slices.Sort(members)
		return digestTexts(&Value{Texts: members})
	case SortedSet:
		// Redis versions format scores differently. Return a digest for each format, and let the Lua script choose.
		return digestSortedSet(v, shortScore) + "|" + digestSortedSet(v, longScore)
	default:
		return digestTexts(v)
	}
}

// digestHash returns the digest of the fields that the mapping reads from a Redis hash.
func (m *Mapper) digestHash(v *Value) string {
	if m.ReadsAllFields {
		return digestTexts(&Value{Texts: sortFields(v.Texts)})
	}

	// Omit unused carriers, to match the digests stored by releases that don't read carriers.
	if m.hasCarrierOnlyFields() && !m.usesCarrier(&Item{read: v}) {
		withoutCarriers := Value{Texts: v.Texts[:m.carriersStart], Missing: v.Missing}
		return digestTexts(&withoutCarriers)
	}
	return digestTexts(v)
}

// digestSortedSet returns the digest of alternating members and scores, with the scores in the given format.
func digestSortedSet(v *Value, formatScore func(text string) string) string {
	encoded := make([]byte, 0, 256)
	for i, text := range v.Texts {
		if isScore := i%2 == 1; isScore {
			text = formatScore(text)
		}
		encoded = appendLengthPrefixed(encoded, text)
	}
	return shortSHA1(encoded)
}

// digestTexts returns the digest of v.Texts as they are. A missing hash field is encoded as "-".
func digestTexts(v *Value) string {
	encoded := make([]byte, 0, 256)
	for i, text := range v.Texts {
		if v.Has(i) {
			encoded = appendLengthPrefixed(encoded, text)
		} else {
			encoded = append(encoded, '-')
		}
	}
	return shortSHA1(encoded)
}

func shortSHA1(data []byte) string {
	sum := sha1.Sum(data)
	return hex.EncodeToString(sum[:digestBytes])
}

// appendLengthPrefixed appends "<length>:<text>" to buf.
func appendLengthPrefixed(buf []byte, text string) []byte {
	buf = strconv.AppendInt(buf, int64(len(text)), 10)
	buf = append(buf, ':')
	return append(buf, text...)
}
