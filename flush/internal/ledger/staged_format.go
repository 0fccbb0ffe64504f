package ledger

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// parseStaged decodes a staged batch, which take.lua stores as a header line and a body. For example, the list
// "jobs" with the elements "a" and "bb" is:
//
//	list -5 1 2
//	jobsabb
//
// The body is a series of strings without separators. The header has the kind of the items, then the size of
// each string. A key name has a negative size, -1-length, and the strings after it belong to that key.
func parseStaged(staged string) ([]rows.Item, error) {
	header, body, _ := strings.Cut(staged, "\n")
	kind, sizes, _ := strings.Cut(header, " ")

	textCount, itemCount := estimateStagedCounts(kind, sizes)
	items := make([]rows.Item, 0, itemCount)

	// texts collects the strings of the current key. They become items when the next key begins.
	key := ""
	texts := make([]string, 0, textCount)
	for word := range strings.SplitSeq(sizes, " ") {
		size, err := strconv.Atoi(word)
		if err != nil {
			return nil, damagedBatchError(staged)
		}
		length, isKey := decodeStagedSize(size)
		if length > len(body) {
			return nil, damagedBatchError(staged)
		}
		text := body[:length]
		body = body[length:]

		if !isKey {
			texts = append(texts, text)
			continue
		}

		// The items may keep referring to texts, so the next key continues in the unused part of the array.
		items = rows.AppendItems(items, kind, key, slices.Clip(texts))
		texts = texts[len(texts):]
		key = text
	}
	return rows.AppendItems(items, kind, key, texts), nil
}

// estimateStagedCounts returns about how many strings and items a batch has, for use as slice capacities.
func estimateStagedCounts(kind, sizes string) (texts, items int) {
	texts = strings.Count(sizes, " ")
	keyNames := strings.Count(sizes, " -")

	items = max(texts-keyNames, 1)
	if kind == rows.Field || kind == rows.SortedSet {
		// Such an item consists of two strings, its name and its value.
		items /= 2
	}
	return texts, min(items, source.MaxItems)
}

// decodeStagedSize interprets a number in the header: 4 is a string of 4 bytes, and -5 is a key name of 4 bytes.
func decodeStagedSize(size int) (length int, isKey bool) {
	if size < 0 {
		return -1 - size, true
	}
	return size, false
}

func damagedBatchError(staged string) error {
	return fmt.Errorf("flush: a staged batch in Redis is missing or corrupt: %.40q", staged)
}
