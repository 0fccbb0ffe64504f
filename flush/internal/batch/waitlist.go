package batch

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A WaitList knows the rows that a term has to write later, because they are busy or refer to missing rows. It decides
// when they are tried again, and keeps the entries for one row in their order. It has no clock, and does no I/O.
type WaitList struct {
	busy     map[string]*busyRow // by Row.target
	entries  map[int64]*busyRow  // by the IDs of the taken entries that wait
	blocked  map[*busyRow]bool   // those of busy whose transactions have failed, so that they may not exist yet
	refused  map[string]*refusedRow
	troubles map[*route.Route]*trouble

	Pace RetryPace // of the refused rows

	hasDeferredConstraint bool // it may accept rows that wait only together, so they are tried together

	skipsUntil time.Time // so long, transactions lock their rows ahead
	waitsUntil time.Time // so long, their first entries may wait, because locking ahead was not enough
	nextWait   time.Time // no entry waits before, so that waits in vain take only a part of the time
}

type busyRow struct {
	target      string
	route       *route.Route
	since       time.Time
	isDependent bool // it only waits for other rows

	tries     int // that have found the row busy
	refusals  int // of the row alone, while others depended on it
	waits     int // of them, those that have waited in vain
	notBefore time.Time
	nextWait  time.Time
	entries   []int64 // the taken entries that wait for the row, in ascending order
}

// A trouble is a series of rows of one mapping that were all busy.
type trouble struct {
	rows       int
	since      time.Time
	restsUntil time.Time
}

const (
	// WaitingDelay is the shortest time until rows that wait are tried again.
	WaitingDelay = time.Second

	// SlowFailure is the time from which a failure at a lock is costly. MySQL needs a second if it can't lock ahead.
	SlowFailure = 900 * time.Millisecond

	maxDelay     = time.Minute
	cautionTime  = 10 * time.Second // how long a conflict makes transactions careful
	maxLockWait  = 4 * time.Second
	starvesAfter = 2 // tries
)

// NewWaitList returns a list in which no row waits.
func NewWaitList() *WaitList {
	return &WaitList{
		busy: make(map[string]*busyRow), entries: make(map[int64]*busyRow), blocked: make(map[*busyRow]bool),
		refused: make(map[string]*refusedRow), troubles: make(map[*route.Route]*trouble),
	}
}

// Len returns how many rows wait.
func (l *WaitList) Len() int { return len(l.busy) + len(l.refused) }

// IsBusy reports whether a row waits for a lock, and not only for a missing row.
func (l *WaitList) IsBusy(row *Row, now time.Time) bool {
	return l.findBusy(row) != nil || l.IsResting(row.Route, now)
}

// IsResting reports whether no row of a mapping is tried now, because its whole table seems to be locked.
func (l *WaitList) IsResting(r *route.Route, now time.Time) bool {
	return l.troubles[r] != nil && now.Before(l.troubles[r].restsUntil)
}

// Admit returns the rows that one transaction has to write or park. It passes those that have to wait to postpone, which
// says whether they stay in the transaction.
func (l *WaitList) Admit(b *Batch, rows []Row, now time.Time, postpone func(*Row) (stays bool)) []Row {
	if l.Len()+len(l.troubles) == 0 && !b.hasHolds {
		return rows
	}
	admitted := make([]Row, 0, len(rows))
	makers := make(map[*route.Route]*busyRow)
	passed := make(map[*busyRow]int) // so many of its first entries are in the transaction
	for i := range rows {
		row := &rows[i]
		row.IfMissing = b.ifMissing(row.Route)
		if row.IsForTable() && (b.holdOn(row) == waitBehind || l.mustWait(row, now, passed)) && !postpone(row) {
			continue
		}
		if row.Taken != nil && (row.IsForTable() || row.Outcome() != Waiting) {
			if busy := l.entries[row.Taken.ID]; busy != nil {
				passed[busy]++
			}
		}
		if row.Route.Table.Write == dialect.Update && len(l.blocked) > 0 && row.IsForTable() {
			if _, isKnown := makers[row.Route]; !isKnown {
				makers[row.Route] = l.firstMaker(row.Route.Table.Name, now)
			}
			if l.isEarlier(makers[row.Route], row) { // a change that waits may still make the row
				row.IfMissing = Waiting
			}
		}
		admitted = append(admitted, *row)
	}
	return admitted
}

func (l *WaitList) mustWait(row *Row, now time.Time, passed map[*busyRow]int) bool {
	busy := l.findBusy(row)
	switch {
	case l.IsResting(row.Route, now):
		return true
	case row.Taken != nil:
		return busy != nil && passed[busy] < len(busy.entries) && busy.entries[passed[busy]] < row.Taken.ID
	case busy != nil && now.Before(busy.notBefore) && !l.hasDeferredConstraint:
		return true
	}
	refused := l.refused[row.Name()]
	return refused != nil && now.Before(refused.notBefore)
}

func (l *WaitList) findBusy(row *Row) *busyRow {
	if len(l.busy) == 0 {
		return nil
	}
	return l.busy[row.target()]
}

// SplitOffBusy takes the rows that were busy before out of a batch, so that they do not hold up the others. It returns
// them in groups for one row each, the most urgent first. Newly taken entries have to stay in their order.
func (l *WaitList) SplitOffBusy(rows []Row) (others []Row, groups [][]Row) {
	if len(l.busy) == 0 {
		return rows, nil
	}
	byRow := make(map[*busyRow][]Row)
	var order []*busyRow
	for i := range rows {
		var busy *busyRow
		if row := &rows[i]; row.Taken == nil || (row.Taken.Retry != nil && row.IsForTable()) {
			busy = l.findBusy(row)
		}
		if busy == nil || busy.tries == 0 {
			others = append(others, rows[i])
			continue
		}
		if byRow[busy] == nil {
			order = append(order, busy)
		}
		byRow[busy] = append(byRow[busy], rows[i])
	}
	slices.SortStableFunc(order, func(a, b *busyRow) int { return a.nextWait.Compare(b.nextWait) })
	for _, busy := range order {
		groups = append(groups, byRow[busy])
	}
	return others, groups
}

// IsStarving reports whether a row has been busy so often that it gets a transaction of its own now, which waits for it.
func (l *WaitList) IsStarving(row *Row, now time.Time) bool {
	busy := l.findBusy(row)
	return busy != nil && busy.tries >= starvesAfter && l.lockWaitOf(row, now) > 0
}

// lockWaitOf returns how long a transaction may wait for the row of its first entry. The time grows while it is in vain.
func (l *WaitList) lockWaitOf(row *Row, now time.Time) time.Duration {
	busy := cmp.Or(l.findBusy(row), &busyRow{})
	if now.Before(l.nextWait) || now.Before(busy.nextWait) || !row.IsForTable() {
		return 0
	}
	return min(time.Second<<min(busy.waits, 2), maxLockWait)
}

// A LockPolicy says how a transaction treats the locks of the application.
type LockPolicy struct {
	SkipsBusy  bool          // see dialect.Locking
	FirstWait  time.Duration // how long the first entry may wait
	IsStarving bool          // see dialect.Locking
}

// LockPolicyFor returns the policy for rows. Locking ahead costs time, so transactions do it only after a conflict.
func (l *WaitList) LockPolicyFor(rows []Row, now time.Time) LockPolicy {
	c := LockPolicy{SkipsBusy: now.Before(l.skipsUntil)}
	first := &rows[0]
	isAlone := len(rows) == 1 || len(l.busy) > 0 && first.target() == rows[len(rows)-1].target()
	if (now.Before(l.waitsUntil) && l.findBusy(first) == nil) || (isAlone && l.IsStarving(first, now)) {
		c.FirstWait = l.lockWaitOf(first, now)
		c.IsStarving = l.IsStarving(first, now)
	}
	return c
}

// NoteConflict notes that a transaction has failed at a lock. It reports whether the same rows get more caution now.
func (l *WaitList) NoteConflict(rows []Row, c LockPolicy, took time.Duration, now time.Time) (triesAgain bool) {
	const longWait = 300 * time.Millisecond
	l.skipsUntil = now.Add(cautionTime)
	if c.SkipsBusy {
		l.waitsUntil = l.skipsUntil
	}
	if c.FirstWait > 0 && took > longWait {
		l.nextWait = now.Add(3 * took)
		busy := l.addBusy(&rows[0])
		busy.waits++
		busy.nextWait = now.Add(9 * took)
	}
	return c.FirstWait == 0 && took < SlowFailure && (!c.SkipsBusy || l.LockPolicyFor(rows, now).FirstWait > 0)
}

// NoteBlocked notes that a row has failed at a lock in a transaction of its own. Its mapping rests after several such
// rows in a row, or after one whose failure was slow.
func (l *WaitList) NoteBlocked(row *Row, c LockPolicy, took time.Duration, now time.Time) {
	const manyRows, longSearch = 3, 250 * time.Millisecond
	costOfRow, isSlow := 20*time.Millisecond, c.FirstWait == 0 && took >= SlowFailure
	if isSlow {
		costOfRow = 4 * took
	}
	busy := l.noteBusy(row, costOfRow, now)
	busy.isDependent = false
	l.blocked[busy] = true
	if busy.tries > 1 {
		return
	}
	t := l.troubles[row.Route]
	if t == nil || now.Sub(t.since) > cautionTime || !t.restsUntil.IsZero() {
		t = &trouble{since: now}
		l.troubles[row.Route] = t
	}
	t.rows++
	if search := now.Sub(t.since); isSlow || (t.rows >= manyRows && search >= longSearch) {
		t.restsUntil = now.Add(min(max(4*search, costOfRow), cautionTime))
	}
}

func (l *WaitList) addBusy(row *Row) *busyRow {
	target := row.target()
	if l.busy[target] == nil {
		l.busy[target] = &busyRow{target: target, route: row.Route}
	}
	return l.busy[target]
}

// noteBusy plans the next try. The more rows wait, the later it is, so that the tries take only a part of the time.
func (l *WaitList) noteBusy(row *Row, costOfRow time.Duration, now time.Time) *busyRow {
	busy := l.addBusy(row)
	if busy.since.IsZero() {
		busy.since = now
	}
	if !now.Before(busy.notBefore) { // the further entries for the row are no further tries
		busy.tries++
		busy.notBefore = now.Add(min(WaitingDelay/2+time.Duration(len(l.busy))*costOfRow, maxDelay))
	}
	return busy
}

// A change that waits lets later ones pass. The database may then refuse those, or lack their rows, only because of that.
// So they wait too, until the changes that were waiting before them are written.

// AwaitsReference reports whether a change that waits may make or delete the row that a foreign key needs. The row then waits too.
func (l *WaitList) AwaitsReference(row *Row, now time.Time) bool {
	return l.awaitCause(row, firstOf(maps.Keys(l.blocked), now, func(busy *busyRow) bool { return !busy.isDependent }), now)
}

// AwaitsUniqueValue is AwaitsReference for a change that may give up a value of a unique index.
func (l *WaitList) AwaitsUniqueValue(row *Row, now time.Time) bool {
	isCause := func(busy *busyRow) bool { return !busy.isDependent && mayWriteTo(busy.route, row.Route.Table.Name) }
	return l.awaitCause(row, firstOf(maps.Values(l.busy), now, isCause), now)
}

func (l *WaitList) awaitCause(row *Row, cause *busyRow, now time.Time) bool {
	const costOfRow = 2 * time.Millisecond
	if own := l.findBusy(row); own != nil && !own.isDependent && own.refusals < starvesAfter && l.HasLinkedRows(now) {
		own.refusals++ // it has become free while it was tried alone
		return true
	}
	if !l.isEarlier(cause, row) {
		l.forgetBusy(row) // it is refused, and no longer busy
		return false
	}
	busy := l.noteBusy(row, costOfRow, now)
	busy.isDependent = true
	l.blocked[busy] = true
	return true
}

// NoteRefusedCommit notes that a deferred constraint has refused a transaction, perhaps because it has left out busy rows.
func (l *WaitList) NoteRefusedCommit(rows []Row, now time.Time) {
	l.hasDeferredConstraint = true
	for i := range rows {
		if rows[i].Result == Waiting && rows[i].IfMissing != Waiting {
			l.noteBusy(&rows[i], 0, now)
		}
	}
}

// HasLinkedRows reports whether a deferred constraint may accept some rows that wait only together.
func (l *WaitList) HasLinkedRows(now time.Time) bool {
	return l.hasDeferredConstraint && firstOf(maps.Keys(l.blocked), now, func(busy *busyRow) bool { return busy.isDependent }) != nil
}

// firstMaker returns the oldest change that waits, and may make a row in a table.
func (l *WaitList) firstMaker(table string, now time.Time) *busyRow {
	return firstOf(maps.Keys(l.blocked), now, func(busy *busyRow) bool {
		return busy.route.Table.Write != dialect.Update && mayWriteTo(busy.route, table)
	})
}

func mayWriteTo(r *route.Route, table string) bool {
	return r.IsCustom() || strings.EqualFold(r.Table.Name, table)
}

// firstOf returns the row that has been busy for the longest time, among the wanted ones, or nil.
func firstOf(rows iter.Seq[*busyRow], now time.Time, isWanted func(*busyRow) bool) (first *busyRow) {
	for busy := range rows {
		isGone := len(busy.entries) == 0 && now.Sub(busy.notBefore) > maxDelay // its key has not come back
		if !busy.since.IsZero() && !isGone && isWanted(busy) && (first == nil || busy.since.Before(first.since)) {
			first = busy
		}
	}
	return first
}

// isEarlier reports whether a cause, which may be nil, was waiting before a row.
func (l *WaitList) isEarlier(cause *busyRow, row *Row) bool {
	if cause == nil {
		return false
	}
	own := l.findBusy(row)
	return own == nil || (own != cause && (own.since.IsZero() || !own.since.Before(cause.since)))
}

// NoteCommitted updates the list after a transaction.
func (l *WaitList) NoteCommitted(rows []Row, now time.Time) {
	const costOfSkip = 200 * time.Microsecond
	for i := range rows {
		row := &rows[i]
		if row.Result == Waiting {
			l.skipsUntil = now.Add(cautionTime)
			l.noteBusy(row, costOfSkip, now).isDependent = row.IfMissing == Waiting
		}
		if row.Outcome() == Waiting {
			if row.Taken == nil || row.Taken.Cause != &parentCause {
				l.NoteWaiting(row)
			}
			continue
		}
		if row.IsForTable() {
			delete(l.troubles, row.Route)
		}
		if l.Len() > 0 {
			l.forgetRow(row)
		}
	}
}

// NoteWaiting makes later entries for a row wait behind a taken one that the database keeps for later.
func (l *WaitList) NoteWaiting(row *Row) {
	if row.Taken == nil {
		return
	}
	id := row.Taken.ID
	if row.Taken.Sum != nil && row.Taken.Sum.ID != id {
		l.forgetEntry(id)
		id = row.Taken.Sum.ID
	}
	busy := l.addBusy(row)
	if i, isKnown := slices.BinarySearch(busy.entries, id); !isKnown {
		busy.entries = slices.Insert(busy.entries, i, id)
		l.entries[id] = busy
	}
}

// NoteOrphan notes that a taken entry waits for a missing row. Later entries wait behind it only if their order matters.
func (l *WaitList) NoteOrphan(row *Row) {
	if row.Route.IgnoresOrder {
		l.forgetRow(row)
	} else {
		l.NoteWaiting(row)
	}
}

// MayMakeRows reports whether a change of a mapping waits for a lock, and may make a row then.
func (l *WaitList) MayMakeRows(r *route.Route, now time.Time) bool {
	return l.IsResting(r, now) || firstOf(maps.Keys(l.blocked), now, func(busy *busyRow) bool { return busy.route == r }) != nil
}

func (l *WaitList) forgetRow(row *Row) {
	if row.Taken != nil {
		l.forgetEntry(row.Taken.ID)
	} else {
		delete(l.refused, row.Name())
	}
	if row.IsForTable() {
		l.forgetBusy(row)
	}
}

// forgetBusy forgets that a row was busy, unless taken entries wait for it.
func (l *WaitList) forgetBusy(row *Row) {
	if busy := l.findBusy(row); busy != nil && len(busy.entries) == 0 {
		delete(l.busy, busy.target)
		delete(l.blocked, busy)
	}
}

func (l *WaitList) forgetEntry(id int64) {
	busy := l.entries[id]
	if busy == nil {
		return
	}
	delete(l.entries, id)
	if i, _ := slices.BinarySearch(busy.entries, id); i == 0 {
		busy.entries = busy.entries[1:]
	} else {
		busy.entries = slices.Delete(busy.entries, i, i+1)
	}
}

// NextTry returns when an entry that waits for its row is tried again.
func (l *WaitList) NextTry(row *Row, now time.Time) time.Time {
	times := []time.Time{now.Add(WaitingDelay / 2), l.addBusy(row).notBefore}
	if t := l.troubles[row.Route]; t != nil {
		times = append(times, t.restsUntil)
	}
	return slices.MaxFunc(times, time.Time.Compare)
}

// ForgetEntries forgets which taken entries wait. The caller has to try all of them again, before any newer one.
func (l *WaitList) ForgetEntries() {
	for _, busy := range l.entries {
		busy.entries = nil
	}
	clear(l.entries)
}

// ForgetOld forgets the rows that have not come back long after their time, because their keys are gone or parked.
func (l *WaitList) ForgetOld(now time.Time) {
	old := now.Add(-10 * maxDelay)
	for target, busy := range l.busy {
		if len(busy.entries) == 0 && busy.notBefore.Before(old) && busy.nextWait.Before(old) {
			delete(l.busy, target)
			delete(l.blocked, busy)
		}
	}
	maps.DeleteFunc(l.refused, func(_ string, refused *refusedRow) bool {
		return refused.triedAt.Before(old) && refused.notBefore.Before(old)
	})
}
