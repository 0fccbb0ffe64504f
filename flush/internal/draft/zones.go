package draft

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// The settings that a timestamp may need in a database that isn't in UTC.
const (
	storedIn = "stored_in"
	zone     = "zone"
)

// zoneSetting returns the setting that a column needs if it reads the values as type t, or "".
func (m *mapping) zoneSetting(c tableColumn, t value.Type, values []string) string {
	switch {
	case t.Kind != value.Timestamp || m.conventions.LocalZone == "":
		return ""
	case m.conventions.NeedsStoredIn(c.Name):
		return storedIn // also the default of zone
	case c.Type.Kind == value.Timestamp && t.Unit == value.RFC3339 && slices.ContainsFunc(values, lacksOffset):
		return zone
	}
	return ""
}

func lacksOffset(v string) bool {
	at, _ := value.Type{Kind: value.Timestamp}.Convert(value.NormalizeHour(v), calendarRules) // an invalid time needs no zone
	return value.LacksOffset(at)
}

// askForZone returns the text to append to a column's settings, and its question. Both are empty if setting is.
func (m *mapping) askForZone(setting string) (string, []question) {
	if setting == "" {
		return "", nil
	}

	q := question{text: "In which time zone does the application store times in SQL?"}
	if setting == zone {
		q.text = "In which time zone are the times in Redis that have no offset?"
	}
	local := choice{m.conventions.LocalZone, "local time, like the database"}
	if _, err := value.LoadZone(local.answer); err != nil { // such as SYSTEM or +08:00
		local = choice{"Area/City", fmt.Sprintf("local time, such as Asia/Shanghai; the database's zone is %s", quote(local.answer))}
	}
	q.choices = []choice{local, {answer: "UTC"}}
	return ", " + setting + ": " + blank, []question{q}
}
