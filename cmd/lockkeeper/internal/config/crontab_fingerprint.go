package config

import (
	"slices"
	"strings"
)

// A Fingerprint recognizes a crontab entry in a later version of the file, even inside a comment. It is stored in
// Redis, so it omits the command, which may contain secrets. It describes the entry with its whitespace collapsed.
type Fingerprint struct {
	Prefix string `json:"prefix"` // the start of the time fields
	Length int    `json:"length"`
	Hash   string `json:"hash"`
	Count  int    `json:"count"` // occurrences in the file, whose header may quote the entry as an example
}

// prefixLength is the length of the shortest time fields.
const prefixLength = len("@daily")

// fingerprintEntries returns the fingerprints of a valid crontab's entries.
func fingerprintEntries(text []byte) (fingerprints []Fingerprint) {
	collapsed := collapseSpaces(string(text))
	for _, entry := range Entries(text) {
		fingerprints = append(fingerprints, Fingerprint{
			Prefix: entry.Line[:min(len(entry.Line), prefixLength)],
			Length: len(entry.Line),
			Hash:   shortHash(entry.Line),
			Count:  strings.Count(collapsed, entry.Line),
		})
	}

	return fingerprints
}

// commentsOutAll reports whether text, which has no entries, still has all those of the previous version as comments. A
// truncated file doesn't.
func commentsOutAll(text []byte, previous []Fingerprint) bool {
	collapsed := collapseSpaces(string(text))
	isMissing := func(f Fingerprint) bool { return f.countIn(collapsed) < f.Count }
	return len(previous) > 0 && !slices.ContainsFunc(previous, isMissing)
}

// countIn returns how often the entry occurs in a text whose whitespace is collapsed.
func (f Fingerprint) countIn(text string) (count int) {
	if f.Length <= 0 { // the record in Redis is corrupt
		return 0
	}

	for {
		start := strings.Index(text, f.Prefix)
		if start < 0 || len(text)-start < f.Length {
			return count
		}

		if shortHash(text[start:start+f.Length]) == f.Hash {
			count++
		}

		text = text[start+1:]
	}
}

func collapseSpaces(text string) string { return strings.Join(strings.Fields(text), " ") }
