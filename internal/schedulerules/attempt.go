package schedulerules

import (
	"fmt"
	"regexp"
	"strconv"
)

// The history of a schedule has no field for the number of an attempt, so the number is stored at the start of the
// run's error. Stored history has this format, so it must not change.

// FormatAttempt returns the start of the stored error of attempt n.
func FormatAttempt(n, most int) string { return fmt.Sprintf("attempt %d of %d", n, most) }

// storedAttempt matches what FormatAttempt returns. In the record of a success, "done in " precedes it.
var storedAttempt = regexp.MustCompile(`^(?:done in )?attempt (\d+) of \d+`)

// ParseAttempt returns the number of the attempt that has this stored error. It is 1 if the error names none.
func ParseAttempt(stored string) int {
	match := storedAttempt.FindStringSubmatch(stored)
	if match == nil {
		return 1
	}

	n, _ := strconv.Atoi(match[1]) // too many digits give the largest int
	return n
}
