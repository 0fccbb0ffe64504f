package draft

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A comparison holds an entry's value for a column, and the value stored in its row.
type comparison struct {
	name         string // identifies the entry in messages
	fromRedis    string // the value from Redis that the mapping would write
	stored       string // the value in the row
	isUnreadable bool   // the stored value is not of the type that the mapping gives the column
}

// compareCells pairs a converted value from Redis with the one that was read from its row.
func compareCells(name string, sent, stored any) comparison {
	c := comparison{name: name, fromRedis: formatCell(sent)}
	if unreadable, ok := stored.(dialect.Unreadable); ok {
		c.stored = strings.Trim(unreadable.Text, `"`)
		c.isUnreadable = true
	} else {
		c.stored = formatCell(stored)
	}
	return c
}

func (c comparison) hasStored() bool { return c.stored != "" }

func (c comparison) isEqual() bool { return c.fromRedis == c.stored }

// isBehind reports whether Redis has an earlier time than the row.
func (c comparison) isBehind() bool { return text.CompareNatural(c.fromRedis, c.stored) < 0 }

// isBoolean reports whether both values are 0 or 1.
func (c comparison) isBoolean() bool {
	return (c.fromRedis == "0" || c.fromRedis == "1") && (c.stored == "0" || c.stored == "1")
}

// ratio returns the number in Redis divided by the stored one.
func (c comparison) ratio() float64 {
	sent, _ := strconv.ParseFloat(c.fromRedis, 64)
	stored, _ := strconv.ParseFloat(c.stored, 64)
	return sent / stored
}

// isNear reports whether the number in Redis is within 10% of the stored one.
func (c comparison) isNear() bool {
	const tolerance = 0.1
	return math.Abs(c.ratio()-1) < tolerance
}

// areMostNear reports whether most numbers are close to the stored ones, and too many for coincidence.
func areMostNear(compared []comparison) bool {
	near := lists.Filter(compared, comparison.isNear)
	return isMajority(len(near), len(compared)) && countDistinct(near) > equalByChance
}

// countDistinct returns the number of distinct Redis values.
func countDistinct(compared []comparison) int {
	sent := lists.Map(compared, func(c comparison) string { return c.fromRedis })
	return len(lists.Distinct(sent))
}

func isMajority(count, total int) bool { return 2*count > total }

// formatCell returns the text of a cell. It adds times and booleans to the types that value.PlainText knows.
func formatCell(cell any) string {
	switch cell := cell.(type) {
	case time.Time:
		return cell.UTC().Format(time.DateTime)
	case bool:
		return strconv.FormatBool(cell)
	}
	return value.PlainText(cell)
}
