package batch

import (
	"fmt"
	"strconv"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A Parking is a key, or an entry of a stream, that is to be parked.
type Parking struct {
	Mark ledger.Mark
	ledger.Cause
	Item  *rows.Item // of a key that is read in pages
	Waits bool       // it is a taken entry that is parked only until its mapping goes on
	IsNew bool       // it is a taken entry that operators have not seen before
}

// NewParking returns the parking of a key that Redis has, or of one of its entries.
func NewParking(table string, m ledger.Mark, entry string, bad *rows.BadValue) Parking {
	return Parking{Mark: m, Cause: ledger.Cause{Table: table, Column: bad.Column, Reason: bad.Reason, Entry: entry, Version: m.Version, IsInRedis: true}}
}

// Name returns the name among parked keys.
func (p *Parking) Name() string { return ledger.ParkedName(p.Mark.Key, p.Entry) }

// Describe returns the key and the reason as text.
func (p *Parking) Describe() string {
	column := ""
	if p.Column != "" {
		column = " (column " + p.Column + ")"
	}
	return fmt.Sprintf("%q%s: %s", p.Name(), column, p.Reason)
}

// ParkingOf returns the copy of a parked entry that Redis gets.
func ParkingOf(e *dialect.ParkedEntry) Parking {
	return Parking{Mark: ledger.Mark{Key: e.Key}, Waits: e.Waits, Cause: ledger.Cause{
		Table: e.Mapping, Column: e.Column, Reason: e.Reason, Code: e.Code, Entry: strconv.FormatInt(e.ID, 10),
		Kind: ledger.TakenEntry, Field: shownText(e.Name), Value: shownText(e.Value),
	}}
}

// maxShownBytes is how much of a parked entry's name and value the copy on Redis has.
const maxShownBytes = 1024

// shownText returns the beginning of a name or value. It quotes bytes that JSON would replace.
func shownText(text string) string {
	more := ""
	if end := maxShownBytes; len(text) > end {
		for end > maxShownBytes-utf8.UTFMax && !utf8.RuneStart(text[end]) {
			end--
		}
		text, more = text[:end], "..."
	}
	if !utf8.ValidString(text) {
		text = strconv.Quote(text)
	}
	return text + more
}

// noteHeldDeletes notes that the cause keeps a key from deleting rows.
func (p *Parking) noteHeldDeletes() {
	p.HoldsDeletes = true
	p.Reason += "; this keeps the key from deleting rows, so it is parked again after a drop: correct it, or remove it from Redis"
}
