package doctor

import (
	"fmt"
	"slices"
	"strconv"
	"time"
)

// checkKeys reports problems with the keys under Lockkeeper's prefix.
func checkKeys(f *Facts) []Finding {
	keys := &f.Keys
	if !keys.Known {
		return nil
	}

	counters := keys.counters()
	findings := slices.Concat(keys.conflicts(), keys.locksWithoutTTL(), f.unattendedJobs(), counters.check())
	if len(findings) > 0 {
		return findings
	}

	text := "no problems found in " + plural(keys.Seen, "key", "keys")
	if keys.Seen < keys.Total {
		text += fmt.Sprintf(" of %d", keys.Total)
	}

	if keys.Locks > 0 {
		text += ", including " + plural(int64(keys.Locks), "lock", "locks")
	}

	if counters.N > 0 {
		text += ", and " + counters.String()
	}

	return pass("%s", text)
}

// changePrefix rules out a rolling deploy, during which each prefix would grant the same lock.
const changePrefix = "drain any flush jobs, stop every process that uses Lockkeeper, " +
	"and only then use a --prefix that no other program uses, because locks and job state don't carry over"

func (k *Keys) conflicts() []Finding {
	if k.WrongType.N == 0 {
		return nil
	}

	return []Finding{{
		Level:    Warning,
		Code:     codeKeyConflict,
		What:     "another program uses Lockkeeper's keys: " + k.WrongType.String(),
		Why:      "the affected locks can't be acquired, or their wait queues don't work",
		Fix:      changePrefix,
		Commands: []string{"TYPE " + strconv.Quote(k.WrongType.Names[0])},
	}}
}

func (k *Keys) locksWithoutTTL() []Finding {
	if k.NoTTL.N == 0 {
		return nil
	}

	return []Finding{{
		Level: Warning,
		Code:  codeLockTTL,
		What:  plural(int64(k.NoTTL.N), "lock has", "locks have") + " no TTL: " + k.NoTTL.String(),
		Why:   "a lock without a TTL is never released if its holder dies; Lockkeeper does not create such locks",
		Fix: "these may be your application's keys; if so, " + changePrefix + ". " +
			"Delete a key only if it is a lock that no process is using",
		Commands: []string{"GET " + strconv.Quote(k.NoTTL.Names[0])},
	}}
}

func (f *Facts) unattendedJobs() []Finding {
	var findings []Finding
	for _, job := range f.Keys.UnattendedJobs {
		if job.Since < time.Minute || f.rejectsReports() {
			continue // a worker may be about to start, or unable to acquire its lock
		}

		findings = append(findings, Finding{
			Level: Note, // only a deploy can start a worker
			What: fmt.Sprintf("flush job %s has no worker and %s (oldest: %s)",
				job.Job, plural(job.Changes, "pending change", "pending changes"), formatDuration(job.Since)),
			Why: "changes accumulate in Redis memory instead of reaching the database",
			Fix: "start a worker with the job's config file; " +
				"if the job is obsolete, remove it with flush forget, which leaves these changes unflushed",
			Commands:         []string{f.CommandBuilder.Line("flush", "run", "-f", "FILE")},
			failsHealthCheck: true,
		})
	}

	return findings
}
