package draft

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

const sqlGuide = "docs/guides/flush.md#custom-sql"

// sqlAdvice ends the error for a layout that no table mapping can write.
const sqlAdvice = `This layout needs a mapping with "sql", which init doesn't generate. For example:

  - keys: "points:{login}"    # INCRBY points:ann 5
    source: string
    take: true                # REMOVES each value from Redis; only for deltas and queues
    name: points
    key: {login: text}
    values: {delta: int64}
    sql:
      - UPDATE scores SET points = points + :delta
        WHERE user_id = (SELECT id FROM users WHERE login = :login)

See ` + sqlGuide

// checkTableMapping returns a refusal if only custom SQL can write the rows.
func checkTableMapping(f facts, key rowKey, columns []column, write string) *refusal {
	for _, c := range slices.Concat(key.columns, columns) {
		isDateInKeyName := c.isFromRedis() && c.from.isCalendar() && needsCanonicalForm(f, c.from)
		switch {
		case c.needsSQL:
			return refuse("inserted rows need a generated value for %s, and the column has no default", quote(c.name)).suggestSQL()
		case f.table.needsArrayConversion(c):
			return refuse("column %s is an array, but Redis holds JSON", quote(c.name)).suggestSQL()
		case c.needsDateConversion(), isDateInKeyName && !c.from.convertsTo(c.typ, acceptsCanonical):
			return refuse("dates such as %s must be converted for column %s", quote(c.from.values[0]), quote(c.name)).suggestSQL()
		}
	}
	if write != upsert || !upsertsAsMirror(f, key) {
		return nil
	}
	if len(columns) == 0 {
		return refuse("table %s has no column for the value of %s", quote(f.table.name), quote(f.chosen[0].Name)).suggestSQL()
	}
	if !f.table.hasExactIndex(key.columns) {
		return refuse("can't insert missing rows without a unique index on %s", key.quoteNames()).suggestSQL()
	}
	return nil
}

// upsertsAsMirror reports whether "write: upsert" would make the mapping a mirror, which needs a unique index.
func upsertsAsMirror(f facts, key rowKey) bool {
	return !f.As.takes() && !f.hasRowPerElement() && lists.Every(key.columns, column.isFromKeyName)
}
