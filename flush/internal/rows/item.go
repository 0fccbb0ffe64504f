package rows

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// Field is the kind of an Item that is one field of a hash. The other kinds have the names of the types on Redis.
const Field = "field"

// An Item is the data that produces one row: a whole string or hash, one hash field, or one element of another type.
// It is self-contained, so it can be converted after its Redis key is gone.
type Item struct {
	Kind   string
	Key    string
	Name   string   // field name, member, list index or stream entry ID
	Value  string   // value of a string, field or list element, or a score
	Fields []string // alternating names and values of a hash or stream entry

	read    *Value   // replaces Fields for a hash from which only Mapper.Fields were read
	element *element // set if the item is an element within another item's JSON
}

// payload returns the text to which a value pattern or JSON path applies: the member of a set or sorted set, and
// otherwise the item's value.
func (it *Item) payload() string {
	if it.Kind == Set || it.Kind == SortedSet {
		return it.Name
	}
	return it.Value
}

// isArrayElement reports whether the item is an element of the array or map at Layout.Path.
func (it *Item) isArrayElement() bool { return it.element != nil }

// AppendItems appends the items of one key. texts are its values, its members, or pairs of a name and a value.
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
	switch {
	case it.Kind == Hash:
		it.Fields = texts
		return nil
	case it.Kind == Set:
		it.Name = texts[0]
	case it.Kind == Stream:
		it.fillEntry(texts[0])
	case (it.Kind == Field || it.Kind == SortedSet) && len(texts) > 1:
		it.Name = texts[0]
		it.Value = texts[1]
		return texts[2:]
	default:
		it.Value = texts[0]
	}
	return texts[1:]
}

// fillEntry decodes a stream entry from a staged batch: its ID and then its fields, each as "<length>:<text>". A worker
// that can't consume streams parks entries in this encoding. Malformed input is kept in Value.
func (it *Item) fillEntry(text string) {
	var texts []string
	for rest := text; ; {
		next, after, ok := cutLengthPrefixed(rest)
		if !ok {
			it.Value = text
			return
		}
		texts = append(texts, next)
		if after == "" {
			break
		}
		rest = after
	}
	it.Name = texts[0]
	it.Fields = texts[1:]
}

// cutLengthPrefixed decodes the "<length>:<text>" at the start of s.
func cutLengthPrefixed(s string) (text, rest string, ok bool) {
	digits, after, _ := strings.Cut(s, ":")
	size, err := strconv.Atoi(digits)
	if err != nil {
		return "", "", false
	}
	if size < 0 || size > len(after) {
		return "", "", false
	}
	return after[:size], after[size:], true
}

// Text encodes the item's data as one string. For a hash or stream entry, that is its quoted names and values, such as
// `"name" "Ann" "score" "12"`. For other items, it is Value.
func (it *Item) Text() string {
	return cmp.Or(strings.Join(lists.Map(it.Fields, strconv.Quote), " "), it.Value)
}

// SetText restores the item's data from the result of Text. Kind must already be set.
func (it *Item) SetText(text string) {
	isUndecodedEntry := it.Kind == Stream && it.Name == "" // parked in the encoding of a staged batch
	if isUndecodedEntry {
		it.fillEntry(text)
		return
	}
	if it.Kind != Hash && it.Kind != Stream {
		it.Value = text
		return
	}
	for rest := text; rest != ""; {
		quoted, err := strconv.QuotedPrefix(rest)
		if err != nil { // an operator has edited the text; the item is parked again as it is
			it.Value = text
			it.Fields = nil
			return
		}
		nameOrValue, _ := strconv.Unquote(quoted) // QuotedPrefix has validated it
		it.Fields = append(it.Fields, nameOrValue)
		rest = strings.TrimLeft(rest[len(quoted):], " ")
	}
}
