package cli

import "strings"

// maxReason limits the length of a pause reason in bytes, because every status request reads and displays it.
const maxReason = 10_000

// CheckReason returns an error if a pause has no reason, or one that is too long.
func CheckReason(reason string) error {
	switch {
	case strings.TrimSpace(reason) == "":
		return Usagef("a pause needs a reason, which is shown in the status: add --reason TEXT")
	case len(reason) > maxReason:
		return Usagef("--reason is too long: %d bytes, and the limit is %d", len(reason), maxReason)
	}

	return nil
}
