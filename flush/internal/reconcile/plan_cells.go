package reconcile

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// CellCounts summarizes the values that the planned rows have for one column.
type CellCounts struct {
	Present int // rows with a value

	// These count the rows without a value that would be written.
	Nulls   int // the column gets NULL
	Erased  int // it gets NULL instead of its stored value
	Omitted int // a new row is inserted without the column

	// Neither of these counts the first moments of 1970, which often stand for "never".
	EarlyTimes int        // times in January 1970 that would be recent in LikelyUnit
	LaterTimes int        // times after January 1970
	LikelyUnit value.Unit // set if EarlyTimes > 0
}

// countCells adds the values of a change to its mapping's TablePlan.Cells.
func (p *planner) countCells(change *batch.Change, stored [][]any) {
	r, table := change.Route, p.tableOf(change)
	if table.Cells == nil {
		table.Cells = make([]CellCounts, r.Mapper.Width())
	}

	rows := change.TableRows()
	counterparts := make([][]any, len(rows))
	if len(stored) > 0 {
		pairs, _ := r.Mapper.PairRows(rows, stored)
		copy(counterparts, pairs)
	}
	for n, row := range rows {
		for i := range table.Cells {
			counts := &table.Cells[i]
			if row[i] != nil && row[i] != (value.Absent{}) {
				counts.countValue(row[i], r.Mapper.Column(i).Type)
				continue
			}

			isNull, old := row[i] == nil, counterparts[n]
			isInserted := old == nil && r.Table.Write != dialect.Update
			isUpdated := old != nil && r.Table.Write != dialect.Insert
			switch {
			case isInserted && isNull:
				counts.Nulls++
			case isInserted:
				counts.Omitted++
			case isUpdated && isNull:
				counts.Nulls++
				if old[i] != nil {
					counts.Erased++
				}
			}
		}
	}
}

func (c *CellCounts) countValue(cell any, typ value.Type) {
	const endOfJanuary1970 = 31 * 24 * 60 * 60 // in Unix time
	const maxYearsAhead = 10                   // a time may be a deadline

	c.Present++
	at, isTime := cell.(time.Time)
	if !isTime {
		return
	}
	if at.Unix() >= endOfJanuary1970 {
		c.LaterTimes++
		return
	}
	unit := typ.GuessUnit(at, time.Now().AddDate(maxYearsAhead, 0, 0))
	if unit != value.RFC3339 {
		c.EarlyTimes++
		c.LikelyUnit = unit
	}
}
