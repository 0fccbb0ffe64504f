package ledger

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// parseStaged decodes a staged batch. The first line gives the kind of key, then the length of each string in the body. A
// negative number, -1-length, denotes a key name, and the strings after it belong to that key. For example,
// "list -5 1 2\njobsabb" is the key "jobs" with the elements "a" and "bb".
func parseStaged(staged string) ([]rows.Item, error) {
	head, body, _ := strings.Cut(staged, "\n")
	kind, sizes, _ := strings.Cut(head, " ")
	// These counts are only capacity hints.
	count := strings.Count(sizes, " ")
	expected := max(count-strings.Count(sizes, " -"), 1) // excludes key names
	if kind == rows.Field || kind == rows.SortedSet {
		expected /= 2 // such an item has two texts: its name and its value
	}
	items := make([]rows.Item, 0, min(expected, source.MaxItems))
	texts := make([]string, 0, count) // of the current key
	key := ""
	for word := range strings.SplitSeq(sizes, " ") {
		size, err := strconv.Atoi(word)
		if err != nil {
			return nil, damagedBatchError(staged)
		}
		isKey := size < 0
		if isKey {
			size = -1 - size
		}
		if size > len(body) {
			return nil, damagedBatchError(staged)
		}
		text := body[:size]
		body = body[size:]
		if !isKey {
			texts = append(texts, text)
			continue
		}
		// A key name ends the strings of the previous key.
		items = rows.AppendItems(items, kind, key, slices.Clip(texts))
		key = text
		texts = texts[len(texts):] // not [:0], because items may refer to the earlier elements
	}
	return rows.AppendItems(items, kind, key, texts), nil
}

func damagedBatchError(staged string) error {
	return fmt.Errorf("flush: a staged batch in Redis is missing or corrupt: %.40q", staged)
}
