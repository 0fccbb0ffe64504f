package config

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// A level is a place in a config file, with the settings that are valid there.
type level struct {
	place    string // completes "it belongs"
	settings []string
}

const topLevel = "at the top level of the file"

var (
	flushLevels = []level{
		{topLevel, flushFileSettings},
		{"directly in a mapping", mappingSettings},
		{`under a mapping's "each"`, eachSettings},
		{`under a mapping's "scan"`, scanSettings},
		{`in a column's definition under "columns"`, columnSettings},
	}
	scheduleLevels = []level{
		{topLevel, scheduleFileSettings},
		{`in a job under "jobs"`, jobSettings},
	}
)

// placeOf says where in the file a setting is valid, or returns "" if it is valid nowhere.
func (r *reader) placeOf(name string) string {
	var places []string
	for _, l := range r.levels {
		if slices.Contains(l.settings, name) {
			places = append(places, l.place)
		}
	}

	return strings.Join(places, " or ")
}

// unknownKeyHint returns a trailing clause for an error about a key that isn't in known. A setting of another level
// gets this level's alternatives too, because it may be a guess.
func (r *reader) unknownKeyHint(name string, known []string) string {
	place := r.placeOf(name)
	similar := setting.Similar(name, known)
	switch {
	case name == "schedule" && slices.Contains(known, "cron"): // as in a Kubernetes CronJob
		return `; use "cron" for a job's times`
	case place != "" && similar != "":
		return fmt.Sprintf("; it belongs %s, or did you mean %q?", place, similar)
	case place != "":
		return fmt.Sprintf("; it belongs %s; valid keys here: %s", place, strings.Join(known, ", "))
	case similar != "":
		return fmt.Sprintf("; did you mean %q?", similar)
	}

	return "; valid keys: " + strings.Join(known, ", ")
}
