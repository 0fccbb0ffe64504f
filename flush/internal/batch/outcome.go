package batch

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// An Outcome is what becomes of an entry. Each has exactly one.
type Outcome uint8

// The outcomes.
const (
	Written   Outcome = iota
	Unchanged         // the table's row has the values already
	Waiting           // the worker writes it later by itself
	Parked            // it can't be written
	Dropped           // it lacks its row or its parent and no_row: drop applies, or an operator has dropped it
)

// Outcome returns what the last transaction has made of the row.
func (r *Row) Outcome() Outcome {
	switch {
	case r.IsForTable():
		return r.Result
	case r.IsOrphan, r.Taken.Cause == nil:
		return Dropped
	case r.Taken.Cause.Code == CodeBusy, r.Taken.Cause.Reason == ReasonWaits:
		return Waiting
	}
	return Parked
}

// IsForTable reports whether a row goes to the table of its mapping. A taken item or an orphan can get its outcome before that.
func (r *Row) IsForTable() bool {
	return !r.IsOrphan && (r.Taken == nil || (r.Taken.Cause == nil && (r.Taken.Retry == nil || !r.Taken.Retry.IsDrop)))
}

// LacksRow reports whether the last transaction has parked or dropped the row, because it found none to update.
func (r *Row) LacksRow() bool { return r.IsForTable() && (r.Result == Parked || r.Result == Dropped) }

// ClearResult forgets what a transaction has made of the row.
func (r *Row) ClearResult() {
	r.Result = Written
	if r.Taken != nil {
		r.Taken.Sum = nil
	}
}

// LimitDrops keeps the mappings that have never found a row from dropping more than a few values, because their key is
// probably wrong. allowance returns how many a mapping may still drop.
func (b *Batch) LimitDrops(allowance func(*route.Route) int) {
	counts := make(map[*route.Route]int)
	b.mayDrop = make(map[*route.Route]bool)
	for r, run := range ByRoute(b.Rows) {
		counts[r] += len(run)
		b.mayDrop[r] = r.DropsNoRow && (r.HasFoundRow.Load() || b.Control.HasFoundRow(r.Name, r.Hash) || counts[r] <= allowance(r))
	}
	for r, run := range ByRoute(b.Rows) {
		ifMissing := b.ifMissing(r)
		for i := range run {
			run[i].IfMissing = ifMissing
		}
	}
}

func (b *Batch) ifMissing(r *route.Route) Outcome {
	if b.mayDrop[r] {
		return Dropped
	}
	return Parked
}

// NoRowReason returns the reason to park a row that an update has not found.
func (r *Row) NoRowReason() *rows.BadValue {
	if r.Route.DropsNoRow {
		return &rows.BadValue{Reason: fmt.Sprintf("the table %s has no row with %s, and the mapping has never found one, so it drops nothing: correct its key and retry",
			r.Route.Table.Name, r.DescribeKey())}
	}
	return &rows.BadValue{Reason: fmt.Sprintf("the table %s has no row with %s: make the row and retry, set no_row: drop, or set write: upsert if the mapping has all that a new row needs",
		r.Route.Table.Name, r.DescribeKey())}
}

// Parking returns the parking of a row whose value is still in its key.
func (r *Row) Parking(bad *rows.BadValue) Parking {
	p := NewParking(r.Route.Name, r.Mark, r.Entry, bad)
	p.IsInRedis = !r.IsDelete
	if r.Entry == "" && !r.IsDelete && (r.Route.ReplacesSet || r.Route.DeletesEntries) {
		p.noteHeldDeletes()
	}
	if (r.Route.IsPaged || r.IsDelete) && r.Item != nil {
		p.Kind, p.Item = ledger.ItemEntry, r.Item
		p.Field, p.Value = shownText(r.Item.Name), shownText(r.Item.Value)
	}
	return p
}

// Refuse makes the transaction park a taken item.
func (r *Row) Refuse(bad *rows.BadValue) {
	r.Taken.Cause = &ledger.Cause{Table: r.Route.Name, Column: bad.Column, Reason: bad.Reason}
}

// Doubt makes the transaction park a taken item that the database may have already.
func (r *Row) Doubt(isProbablyWritten bool) {
	r.Refuse(&rows.BadValue{Reason: ledger.ReasonRestored})
	if isProbablyWritten {
		r.Taken.Cause.Code = CodeProbablyWritten
	}
}

// AwaitMapping parks a taken item until its mapping goes on, so that it does not hold up the staged batches after it.
func (r *Row) AwaitMapping() {
	if r.IsForTable() {
		r.Refuse(&rows.BadValue{Reason: ReasonWaits})
	}
}

// AwaitRow parks a taken item until its row is free.
func (r *Row) AwaitRow() { r.Taken.Cause = &busyCause }

// AwaitParent parks a taken item until its next attempt to find the row that it refers to.
func (r *Row) AwaitParent() { r.Taken.Cause = &parentCause }

// DropOrphans drops the table rows that lack their parents. lacking is not "" for these.
func (r *Row) DropOrphans(lacking []string) {
	if !r.Route.ReplacesSet && !slices.Contains(lacking, "") { // the rows of a set's removed elements still have to go
		r.IsOrphan = true
		return
	}
	keepOthers := func(all [][]any) [][]any {
		others := [][]any{}
		for i, cells := range all {
			if i >= len(lacking) || lacking[i] == "" {
				others = append(others, cells)
			}
		}
		return others
	}
	r.Set, r.WithoutClock, r.HadOrphans = keepOthers(r.Set), keepOthers(r.WithoutClock), true
}

// parkingCause returns why lockkeeper_parked gets a taken item, or nil if it does not.
func (r *Row) parkingCause() *ledger.Cause {
	switch {
	case !r.IsForTable():
		return r.Taken.Cause
	case r.Result == Waiting:
		return &busyCause
	case r.Result == Parked:
		return &ledger.Cause{Reason: r.NoRowReason().Reason}
	}
	return nil
}

// MayAddUp reports whether a transaction parks the row, and may add it to an entry that is parked for the same reason.
// A code shows that the database has refused it, or that its row is busy. A sum would take the attempts of its first entry.
func (r *Row) MayAddUp() bool {
	if r.Taken == nil {
		return false
	}
	cause := r.parkingCause()
	return cause != nil && cause != &parentCause && cause.Code != CodeProbablyWritten && (r.IsForTable() || cause.Code != "") && AddsUp(r.Route)
}

// ParkedEntry returns the entry that a transaction parks for a taken item, or false if it parks none.
func (r *Row) ParkedEntry() (dialect.ParkedEntry, bool) {
	if r.Taken.Sum != nil {
		return *r.Taken.Sum, true
	}
	cause := r.parkingCause()
	if cause == nil {
		return dialect.ParkedEntry{}, false
	}
	return dialect.ParkedEntry{
		ID: r.Taken.ID, Mapping: r.Route.Name, Kind: r.Item.Kind, Key: r.Item.Key, Name: r.Item.Name, Value: r.Item.Text(),
		Column: cause.Column, Reason: cause.Reason, Code: cause.Code, Waits: r.Outcome() == Waiting,
	}, true
}

// ParkedEntries returns the entries that a transaction parks, after it has written the other rows.
func ParkedEntries(list []Row) (entries []dialect.ParkedEntry) {
	isListed := make(map[*dialect.ParkedEntry]bool)
	for i := range list {
		if list[i].Taken == nil || isListed[list[i].Taken.Sum] {
			continue
		}
		if sum := list[i].Taken.Sum; sum != nil {
			isListed[sum] = true
		}
		if entry, isParked := list[i].ParkedEntry(); isParked {
			entries = append(entries, entry)
		}
	}
	return entries
}
