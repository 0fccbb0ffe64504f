package flush

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// An item of a mapping with Take is always in exactly one place: in its key, in a parcel on Redis, or in the
// database, as a row or as a parked entry. The transaction that writes or parks items also moves the database's
// position in their chain of parcels, from the position that it expects. So it can't succeed twice.

// An entryKeeper is a Sink that knows all settings of a Mapping, and keeps the positions and the parked entries.
type entryKeeper interface {
	claimKeeper
	checkWrites(ctx context.Context, r *route) error
	readPositions(ctx context.Context, job string) (map[int]string, error)
	listParked(ctx context.Context, job string, afterID int64) ([]dialect.ParkedEntry, error)
	readParked(ctx context.Context, job string, ids []int64) (entries []dialect.ParkedEntry, done int, err error)
}

// A position says which items of a slot the database has: those of all parcels up to one, without its last few.
type position struct {
	parcel ledger.ParcelID // "" before the first one
	left   int
}

func parsePosition(text string) position {
	id, left, _ := strings.Cut(text, " ")
	n, _ := strconv.Atoi(left) // a complete parcel has no number
	return position{ledger.ParcelID(id), n}
}

func (p position) String() string {
	if p.left == 0 {
		return string(p.parcel)
	}
	return string(p.parcel) + " " + strconv.Itoa(p.left)
}

// unwritten returns the parcels of a chain that have items after the position. It returns false if the chain does
// not have the position: then Redis or the database has gone back in time.
func (p position) unwritten(chain ledger.Chain) (parcels []ledger.ParcelID, isInChain bool) {
	switch i := slices.Index(chain, cmp.Or(p.parcel, ledger.NoParcel)); {
	case i >= 0 && p.left == 0:
		return chain[i+1:], true
	case i > 0:
		return chain[i:], true
	}
	return chain[1:], false
}

// A takenItem says where the item of a Row comes from, and what becomes of it.
type takenItem struct {
	id int64 // among parked entries; later items have larger ones

	slot     int
	from, to position // of the database, before and after the item

	retry *retry // not nil for an item that comes from the parked entries instead

	cause     *ledger.Cause // why the item is parked instead of written, or nil
	waits     bool          // it is written as soon as its mapping goes on
	mayRepeat bool          // it refers to a row that may still come
}

// unmapped is the route of taken items that no mapping fits any more.
var unmapped = &route{Mapping: &Mapping{}}

// refuse makes the transaction park a taken item.
func (r *Row) refuse(bad *rows.BadValue) {
	r.taken.cause = &ledger.Cause{Table: r.route.name, Column: bad.Column, Reason: bad.Reason}
}

const reasonWaits = "its mapping is paused; the worker writes it when the mapping goes on"

// awaitMapping parks a taken item until its mapping goes on, so that it does not hold up the parcels after it.
func (r *Row) awaitMapping() {
	if r.isForTable() {
		r.refuse(&rows.BadValue{Reason: reasonWaits})
		r.taken.waits = true
	}
}

// isForTable reports whether a row goes to the table of its mapping, and is not only parked or dropped.
func (r *Row) isForTable() bool {
	return r.taken == nil || (r.taken.cause == nil && (r.taken.retry == nil || !r.taken.retry.IsDrop))
}

// parkedEntry returns the entry that a transaction parks for a taken item, or false if it parks none.
func (r *Row) parkedEntry() (dialect.ParkedEntry, bool) {
	cause := r.taken.cause
	if cause == nil && r.hasNoRow && r.route.NoRow != NoRowDrop {
		cause = &ledger.Cause{Reason: r.noRow().Reason}
	}
	if cause == nil {
		return dialect.ParkedEntry{}, false
	}
	return dialect.ParkedEntry{
		ID: r.taken.id, Mapping: r.route.name, Kind: r.item.Kind, Key: r.item.Key, Name: r.item.Name, Value: r.item.Text(),
		Column: cause.Column, Reason: cause.Reason, Code: cause.Code, Waits: r.taken.waits,
	}, true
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

// parkingOf returns the copy of a parked entry that Redis gets.
func parkingOf(e *dialect.ParkedEntry) parking {
	return parking{mark: ledger.Mark{Key: e.Key}, Cause: ledger.Cause{
		Table: e.Mapping, Column: e.Column, Reason: e.Reason, Code: e.Code, Entry: strconv.FormatInt(e.ID, 10),
		Kind: ledger.TakenEntry, Field: shownText(e.Name), Value: shownText(e.Value),
	}}
}

// takenSources returns where the taken items among rows come from: how the positions move, by slot, and which
// entries are no longer parked.
func takenSources(list []Row) (moves []dialect.Move, unparked []int64) {
	first, last := make(map[int]*takenItem), make(map[int]*takenItem)
	for i := range list {
		switch t := list[i].taken; {
		case t == nil:
		case t.retry != nil:
			unparked = append(unparked, t.id)
		default:
			first[t.slot], last[t.slot] = cmp.Or(first[t.slot], t), t
		}
	}
	for slot := range first {
		moves = append(moves, dialect.Move{Slot: slot, From: first[slot].from.String(), To: last[slot].to.String()})
	}
	slices.SortFunc(moves, func(a, b dialect.Move) int { return cmp.Compare(a.Slot, b.Slot) })
	return moves, unparked
}

// parkedEntries returns the entries that a transaction parks, after it has written the other rows.
func parkedEntries(list []Row) (entries []dialect.ParkedEntry) {
	for i := range list {
		if list[i].taken == nil {
			continue
		}
		if entry, isParked := list[i].parkedEntry(); isParked {
			entries = append(entries, entry)
		}
	}
	return entries
}
