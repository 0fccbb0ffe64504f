package rows

import (
	"fmt"
)

// A BadValue says why a value can't become a row.
type BadValue struct {
	Column string // "" if no single column is the cause
	Reason string

	// IsWarning means that the value is only suspicious, and the row was still built.
	IsWarning bool

	// If a column rejected an item's name or a pattern part, these hold that column and that text.
	// isKnownToHaveNoRow uses them to decide whether the item may already have a stored row.
	column *Column
	text   string
}

// IsRejected reports whether the value produced no row. b may be nil.
func (b *BadValue) IsRejected() bool { return b != nil && !b.IsWarning }

// rejectf returns a BadValue that is not caused by a single column.
func rejectf(format string, args ...any) *BadValue {
	return &BadValue{Reason: fmt.Sprintf(format, args...)}
}

// exceptHint ends the reason for rejecting the name of a Redis key, such as uv:total for the pattern uv:{day}.
const exceptHint = "; list unrelated keys under except"

// Refuse returns a BadValue for the column's field.
func (c *Column) Refuse(cause error) *BadValue {
	return &BadValue{Column: c.Name, Reason: fmt.Sprintf("field %q: %s", c.Field, cause)}
}
