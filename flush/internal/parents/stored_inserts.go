package parents

import (
	"slices"
	"strings"
	"unicode"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// storedInserts says which rows the entries in lockkeeper_parked may insert. The zero value has none.
type storedInserts struct {
	key          *dialect.RowKey
	retried      keySet // the worker will try these entries again
	parked       keySet // only an operator can retry these
	isIncomplete bool   // there may be others
}

func newStoredInserts(key *dialect.RowKey) storedInserts {
	return storedInserts{key: key, retried: make(keySet), parked: make(keySet)}
}

// addEntry adds the rows of a consumed entry. Unless the mapping writes a key's column itself, any of the entry's
// values may end up there. If the entry is invalid, so may any word of its text.
//
// An update whose mapping names r in "after" passes an invalid entry, which no plain retry can write.
func (s *storedInserts) addEntry(r, update *route.Route, item *rows.Item, isRetried bool) {
	set := s.parked
	if isRetried {
		set = s.retried
	}
	change := batch.Change{Route: r, Cells: make([]any, r.Mapper.Width())}
	isInvalid := change.Convert(item, nil).IsRejected()
	if isInvalid && slices.Contains(update.After, r) {
		return
	}

	for _, part := range s.key.Parts {
		cell := -1
		if !r.IsCustom() {
			cell = r.CellNamed(part.Column)
		}
		for _, cells := range change.TableRows() {
			if cell >= 0 {
				cells = cells[cell : cell+1]
			}
			for _, v := range cells {
				set[keyValue{column: part.Column, text: batch.FoldCell(v)}] = true
			}
			if isInvalid && slices.Contains(cells, nil) {
				set.addWords(item.Key, item.Name, item.Text())
			}
		}
	}
}

// prospectFor says whether a stored entry may insert the row of a keyed update.
func (s *storedInserts) prospectFor(update *batch.Change) batch.RowProspect {
	switch {
	case s.key == nil:
		return batch.RowIsGone
	case s.retried.has(s.key, update.Cells):
		return batch.RowMayArrive
	case s.isIncomplete || s.parked.has(s.key, update.Cells):
		return batch.RowMayBeParked
	default:
		return batch.RowIsGone
	}
}

// A keySet holds the values of each column of a key separately, so it also has their other combinations.
type keySet map[keyValue]bool

// A keyValue is a folded value of a column, or a word that may belong to any column.
type keyValue struct{ column, text string }

func (set keySet) addWords(texts ...string) {
	for _, word := range splitWords(batch.FoldKey(strings.Join(texts, " "))) {
		set[keyValue{text: word}] = true
	}
}

func (set keySet) has(key *dialect.RowKey, cells []any) bool {
	if len(set) == 0 {
		return false
	}
	lacksWord := func(word string) bool { return !set[keyValue{text: word}] }
	for _, part := range key.Parts {
		text := batch.FoldCell(cells[part.Param])
		if !set[keyValue{column: part.Column, text: text}] && slices.ContainsFunc(splitWords(text), lacksWord) {
			return false
		}
	}
	return true
}

// splitWords returns the runs of letters and digits in a text, or the text itself if it has none.
func splitWords(text string) []string {
	words := strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	if len(words) == 0 {
		return []string{text}
	}
	return words
}
