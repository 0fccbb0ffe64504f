package flushstate

import "errors"

// ErrNotificationsOff is a reason why change capture is unavailable.
var ErrNotificationsOff = errors.New("keyspace notifications are off, either entirely or for a mapped key type")

// DropSetting appears in the reason for parking an entry if that setting would have discarded it. The status counts
// such entries by searching the reasons that any release has stored, so the text must not change.
const DropSetting = "no_row: drop"

// MissingRowsAdvice is what the log and the status advise for a mapping that drops nearly everything.
const MissingRowsAdvice = "check the database URL, the table, its key columns and any row-level security"
