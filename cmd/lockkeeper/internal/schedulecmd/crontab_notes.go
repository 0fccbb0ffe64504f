package schedulecmd

import (
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
)

// noteIgnoredZoneFile adds a note if an entry uses the host's named time zone, but zoneFile has other offsets in the
// coming year. Copying or mounting that file changes local time for cron, but not the name that localZone finds.
func noteIgnoredZoneFile(s *config.Schedule, zoneFile string, now time.Time) {
	usesHostZone := slices.ContainsFunc(s.Jobs, func(job config.Command) bool {
		_, hasOwnZone := lookupVariable(job.Env, "CRON_TZ")
		return !hasOwnZone
	})
	if !usesHostZone {
		return
	}

	data, err := textfile.ReadBytes(zoneFile)
	if err != nil {
		return // many containers have no such file
	}

	local, err := time.LoadLocationFromTZData(zoneFile, data)
	if err != nil {
		return // cron can't use it either
	}

	named := s.Crontab.Location
	for at := now; at.Before(now.AddDate(1, 0, 0)); at = at.Add(24 * time.Hour) {
		_, localOffset := at.In(local).Zone()
		_, namedOffset := at.In(named).Zone()
		if localOffset != namedOffset {
			s.Notes = append(s.Notes, fmt.Sprintf("%s: entries without CRON_TZ run in %s, but %s contains another time zone; "+
				"name the intended zone above the first entry, as in CRON_TZ=Europe/Berlin", s.File, named, zoneFile))
			return
		}
	}
}

// noteMissingHomes adds a note for each home directory in which entries can't run.
func noteMissingHomes(s *config.Schedule) {
	isNoted := make(map[string]bool)
	for i := range s.Jobs {
		job, err := withCronDefaults(&s.Jobs[i])
		if err != nil {
			continue // this host doesn't run the entry
		}

		home, _ := lookupVariable(job.Env, "HOME")
		if job.Dir == home || isNoted[home] {
			continue
		}

		isNoted[home] = true
		s.Notes = append(s.Notes, fmt.Sprintf("%s: entries with HOME=%q run in %s, because that directory is missing or inaccessible on this host; "+
			"set HOME to an existing directory above this line", job.Source, home, job.Dir))
	}
}
