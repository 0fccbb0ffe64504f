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

// Digest returns the digest of an existing key's value. Digests are stored in Redis, so changing the algorithm would
// cause every key to be flushed again.
func (m *Mapper) Digest(v *Value) string {
	switch {
	case v.Type != m.Type: // the key is parked when it is read
		return "a " + v.Type
	case v.Count > m.Limit:
		return fmt.Sprint("too many: ", v.Count)
	case m.ReadsAllFields && m.Source == Hash:
		return hashTexts(&Value{Texts: sortFields(v.Texts)})
	case m.hasCarrierOnlyFields() && m.Source == Hash && !m.usesCarrier(&Item{read: v}):
		// Omit unused carriers, to match the digests stored by releases that don't read carriers.
		return hashTexts(&Value{Texts: v.Texts[:m.carriersStart], Missing: v.Missing})
	case m.Source == Set: // a set has no order
		sorted := Value{Texts: slices.Clone(v.Texts)}
		slices.Sort(sorted.Texts)
		return hashTexts(&sorted)
	case m.Source == SortedSet:
		// The score format depends on the Redis version. Return a digest for each format, and let the Lua script choose.
		return hashWithScores(v, shortScore) + "|" + hashWithScores(v, longScore)
	}
	return hashTexts(v)
}

// hashTexts hashes v.Texts as they are.
func hashTexts(v *Value) string { return hashWithScores(v, nil) }

// hashWithScores hashes v.Texts. If formatScore is not nil, the texts are member-score pairs, and each score is
// reformatted before it is hashed.
func hashWithScores(v *Value, formatScore func(text string) string) string {
	all := make([]byte, 0, 256)
	for i, text := range v.Texts {
		if !v.Has(i) {
			all = append(all, '-')
			continue
		}
		if formatScore != nil && i%2 == 1 {
			text = formatScore(text)
		}
		all = appendLengthPrefixed(all, text)
	}
	sum := sha1.Sum(all)
	return hex.EncodeToString(sum[:digestBytes])
}

// appendLengthPrefixed appends "<length>:<text>" to buf.
func appendLengthPrefixed(buf []byte, text string) []byte {
	buf = strconv.AppendInt(buf, int64(len(text)), 10)
	buf = append(buf, ':')
	return append(buf, text...)
}
