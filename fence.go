package lockkeeper

import "strconv"

// A Fence is the number of one hold. For one name it grows from hold to hold, as long as the server
// keeps its memory or its clock does not go back. docs/reference/guarantees.md covers the other cases. The zero
// value is no fence, and is refused wherever one is needed.
type Fence uint64

// Valid reports whether f is a fence at all.
func (f Fence) Valid() bool { return f != 0 }

// String returns the decimal digits.
func (f Fence) String() string { return strconv.FormatUint(uint64(f), 10) }

// digits returns a fence as the scripts take it, or "" for none.
func digits(fence uint64) string {
	if fence == 0 {
		return ""
	}
	return Fence(fence).String()
}
