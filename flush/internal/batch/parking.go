package batch

import (
	"fmt"
	"net/url"
	"strconv"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// wholeKey is the entry name that refers to a Redis key as a whole, rather than to one of its entries.
const wholeKey = ""

// EntryName returns the name under which an item of a Redis key is parked.
func EntryName(it *rows.Item) string {
	// A field or member may be empty, which would look like wholeKey. No other name escapes to a lone percent sign.
	if it.Name == "" {
		return "%"
	}
	return url.PathEscape(it.Name)
}

// A Parking describes a Redis key or an entry that is about to be parked.
type Parking struct {
	Mark ledger.Mark
	ledger.Cause
	Item  *rows.Item // the field, member or element at fault, if it was read in a page or has been removed
	Waits bool       // a consumed entry that is parked only until its mapping resumes
	IsNew bool       // a consumed entry that operators haven't seen before
}

// NewParking returns the Parking for an existing Redis key if entry is wholeKey, or else for that entry of it.
func NewParking(mapping string, m ledger.Mark, entry string, bad *rows.BadValue) Parking {
	return Parking{
		Mark:      m,
		Table:     mapping,
		Column:    bad.Column,
		Reason:    bad.Reason,
		Entry:     entry,
		Version:   m.Version,
		IsInRedis: true,
	}
}

// Parking returns the record that parks a change of a mapping without take.
func (c *Change) Parking(bad *rows.BadValue) Parking {
	p := NewParking(c.Route.Name, c.Mark, c.Entry, bad)
	// With IsInRedis, the record is cleared once its key or entry is gone from Redis. A parked delete must stay,
	// although its key or entry is already gone.
	p.IsInRedis = !c.IsDelete
	if c.determinesSurplusRows() {
		p.setBlocksDeletes()
	}

	// Show operators which field, member or element is at fault. It was read in a page, or has been removed.
	isCollectionItem := c.Item != nil && (c.Route.IsPaged || c.IsDelete)
	if isCollectionItem {
		p.Kind = ledger.ItemEntry
		p.Item = c.Item
		p.Field = preview(c.Item.Name)
		p.Value = preview(c.Item.Value)
	}
	return p
}

// Parked returns the record for a dirty key's change whose fate is Park.
func (c *Change) Parked() Parking {
	cause := c.fate.Cause
	p := c.Parking(&rows.BadValue{Column: cause.Column, Reason: cause.Reason})
	p.Code = cause.Code
	return p
}

// determinesSurplusRows reports whether the change writes a whole Redis key whose surplus rows are deleted. Those are
// the stored rows that the key's value doesn't yield, so while that value is parked, none of them can be deleted.
func (c *Change) determinesSurplusRows() bool {
	writesWholeKey := c.Entry == wholeKey && !c.IsDelete
	deletesSurplusRows := c.Route.ReplacesSet || c.Route.DeletesEntries
	return writesWholeKey && deletesSurplusRows
}

// setBlocksDeletes records that the bad value also prevents the deletion of its Redis key's surplus rows.
func (p *Parking) setBlocksDeletes() {
	p.BlocksDeletes = true
	p.Reason += "; this prevents the key from deleting rows, so it will be parked again if you drop it: " +
		"correct the value in Redis"
}

// Name returns the name under which the key or entry is parked.
func (p *Parking) Name() string { return ledger.ParkedName(p.Mark.Key, p.Entry) }

// Describe returns the key and the reason as text.
func (p *Parking) Describe() string {
	column := ""
	if p.Column != "" {
		column = " (column " + p.Column + ")"
	}
	return fmt.Sprintf("%q%s: %s", p.Name(), column, p.Reason)
}

// ParkingOf converts a record of the lockkeeper_parked table to the shortened copy that Redis keeps for operators.
func ParkingOf(e *dialect.ParkedEntry) Parking {
	return Parking{
		Mark:   ledger.Mark{Key: e.Key},
		Waits:  e.Waits,
		Table:  e.Mapping,
		Column: e.Column,
		Reason: e.Reason,
		Code:   e.Code,
		Entry:  strconv.FormatInt(e.ID, 10),
		Kind:   ledger.TakenEntry,
		Field:  preview(e.Name),
		Value:  preview(e.Value),
	}
}

// maxPreviewBytes limits the name and the value in the Redis copy of a parked entry.
const maxPreviewBytes = 1024

// preview shortens a name or value for display.
func preview(text string) string {
	if len(text) <= maxPreviewBytes {
		return quoteIfBinary(text)
	}

	// Back up to the start of a character. Binary data may have none, so go back at most one character's length.
	end := maxPreviewBytes
	for end > maxPreviewBytes-utf8.UTFMax && !utf8.RuneStart(text[end]) {
		end--
	}
	return quoteIfBinary(text[:end]) + ledger.TruncationMark
}

// quoteIfBinary quotes invalid UTF-8, whose bytes JSON encoding would replace.
func quoteIfBinary(text string) string {
	if utf8.ValidString(text) {
		return text
	}
	return strconv.Quote(text)
}
