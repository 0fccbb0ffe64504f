package rows

import (
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// Field is the kind of an Item that is one field of a hash. The other kinds have the names of the types on Redis.
const Field = "field"

// An Item is the data that produces one row: a whole string or hash, one hash field, or one element of another type.
// It is self-contained, so it can be converted after its Redis key is gone.
type Item struct {
	Kind   string   // Field, or a Redis type such as Hash
	Key    string   // the Redis key
	Name   string   // field name, member, list index or stream entry ID
	Value  string   // value of a string, field or list element, or a score
	Fields []string // alternating names and values of a hash or stream entry

	// read is set instead of Fields if only the mapped fields of a hash (Mapper.Fields) were read.
	read *Value

	// element is set if the item is an element of an array or map in another item's JSON.
	element *element
}

// payload returns the text to which a value pattern or JSON path applies: the member of a set or sorted set, and
// otherwise the item's value.
func (it *Item) payload() string {
	if it.Kind == Set || it.Kind == SortedSet {
		return it.Name
	}
	return it.Value
}

// isJSONElement reports whether the item is an element of the JSON array or map at Layout.Path.
func (it *Item) isJSONElement() bool { return it.element != nil }

// AppendItems appends the items of one Redis key. texts is its data as a flat list. For example, the sorted set
// ["ann", "12", "bob", "7"] has two items, each with a member and a score.
func AppendItems(items []Item, kind, key string, texts []string) []Item {
	for len(texts) > 0 {
		it := Item{Kind: kind, Key: key}
		texts = it.fill(texts)
		items = append(items, it)
	}
	return items
}

// fill populates the item from the start of texts, and returns the remainder.
// A whole hash uses all texts, a hash field or sorted set member uses two, and any other item uses one.
func (it *Item) fill(texts []string) (rest []string) {
	switch it.Kind {
	case Hash:
		it.Fields = texts
		return nil
	case Set:
		it.Name = texts[0]
		return texts[1:]
	case Stream:
		it.decodeStagedEntry(texts[0])
		return texts[1:]
	case Field, SortedSet:
		if len(texts) >= 2 {
			it.Name = texts[0]
			it.Value = texts[1]
			return texts[2:]
		}
	}

	// This is a string or list element, or the last text of a malformed list that should consist of pairs.
	it.Value = texts[0]
	return texts[1:]
}

// decodeStagedEntry populates the item from a stream entry in a staged batch. The entry's ID, field names and values
// are each encoded as "<length>:<text>", so "3:1-04:name3:Ann" is the entry 1-0 with the name Ann.
// Malformed input is kept in Value.
func (it *Item) decodeStagedEntry(encoded string) {
	texts, ok := splitLengthPrefixed(encoded)
	if !ok {
		it.Value = encoded
		return
	}
	it.Name = texts[0]
	it.Fields = texts[1:]
}

// splitLengthPrefixed decodes a sequence of one or more "<length>:<text>".
func splitLengthPrefixed(s string) ([]string, bool) {
	var texts []string
	for s != "" {
		text, rest, ok := cutLengthPrefixed(s)
		if !ok {
			return nil, false
		}
		texts = append(texts, text)
		s = rest
	}
	return texts, len(texts) > 0
}

// cutLengthPrefixed decodes the "<length>:<text>" at the start of s.
func cutLengthPrefixed(s string) (text, rest string, ok bool) {
	digits, after, _ := strings.Cut(s, ":")
	size, err := strconv.Atoi(digits)
	if err != nil || size < 0 || size > len(after) {
		return "", "", false
	}
	return after[:size], after[size:], true
}

// Text encodes the item's data as one string, so that it can be parked. For a hash or stream entry, that is its quoted
// names and values, such as `"name" "Ann" "score" "12"`. For other items, it is Value.
func (it *Item) Text() string {
	if len(it.Fields) == 0 {
		return it.Value
	}
	quoted := lists.Map(it.Fields, strconv.Quote)
	return strings.Join(quoted, " ")
}

// SetText restores the item's data from the result of Text. Kind and Name must already be set.
func (it *Item) SetText(text string) {
	switch {
	case it.Kind == Stream && it.Name == "":
		// A worker that can't consume streams parks their entries without decoding them, so the ID is still in text.
		it.decodeStagedEntry(text)
	case it.Kind == Stream, it.Kind == Hash:
		it.decodeQuotedFields(text)
	default:
		it.Value = text
	}
}

// decodeQuotedFields populates Fields from a text such as `"name" "Ann"`. An operator can edit a parked item, so the
// text may be malformed. It is then kept in Value, and the item is parked again unchanged.
func (it *Item) decodeQuotedFields(text string) {
	rest := text
	for rest != "" {
		quoted, err := strconv.QuotedPrefix(rest)
		if err != nil {
			it.Value = text
			it.Fields = nil
			return
		}

		nameOrValue, _ := strconv.Unquote(quoted) // QuotedPrefix has validated it
		it.Fields = append(it.Fields, nameOrValue)
		rest = strings.TrimLeft(rest[len(quoted):], " ")
	}
}
