package flushstate

import "errors"

// ErrNotificationsOff is a reason why change capture is unavailable.
var ErrNotificationsOff = errors.New("keyspace notifications are off, either entirely or for a mapped key type")

// DropSetting appears in the reason for parking an entry if that setting would have discarded it. The status counts
// such entries by searching the reasons that any release has stored, so the text must not change.
const DropSetting = "no_row: drop"
