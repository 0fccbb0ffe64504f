package value

// A Merge is a flush.Merge. With the zero value, a new value replaces the old one.
type Merge string

// The other ways to merge.
const (
	Add Merge = "add"
	Max Merge = "max"
)

// Absent is the value of a column that stays as it is. In a new row, the column gets its default.
type Absent struct{}
