package memredis

import (
	"encoding/hex"
	"slices"
	"strings"
)

// A HyperLogLog is a string key, as in Redis. Here it lists its elements in hex after the header, so counts are exact.
const hyperLogLogHeader = "HYLL\x01"

// readHyperLogLog returns the encoded elements of a key, or none if it is missing.
func (s *Server) readHyperLogLog(key string) []string {
	if s.find(key) == nil {
		return nil
	}

	words := strings.Split(s.open(key, String).Text, " ")
	require(words[0] == hyperLogLogHeader, "WRONGTYPE Key is not a valid HyperLogLog string value.")
	return words[1:]
}

// addToHyperLogLog runs PFADD, which reports whether it has created or changed the key.
func addToHyperLogLog(s *Server, args []string) any {
	key := args[0]
	words := append([]string{hyperLogLogHeader}, s.readHyperLogLog(key)...)
	for _, element := range args[1:] {
		if word := hex.EncodeToString([]byte(element)); !slices.Contains(words, word) {
			words = append(words, word)
		}
	}

	v := s.open(key, String)
	before := v.Text
	v.Text = strings.Join(words, " ")
	s.values[key] = v
	return v.Text != before
}

// countHyperLogLogs runs PFCOUNT, which returns the size of the union of its keys.
func countHyperLogLogs(s *Server, keys []string) any {
	var union []string
	for _, key := range keys {
		union = append(union, s.readHyperLogLog(key)...)
	}

	slices.Sort(union)
	return len(slices.Compact(union))
}
