package configguard

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A key prefix separates the state of jobs, but not the application's Redis keys, so a staging job with its own prefix
// consumes production's entries. Such a conflict is only reported: nothing says which of the two is production, and a
// pause could stop the wrong one.

// An OpenJob function opens the state of another job on the same Redis. prefix is its literal key prefix.
type OpenJob func(prefix, name string) *job.Job

// CompareWithPrefix returns a finding for each conflict between a mapping of j and a running job under another prefix.
// database is the identity of j's database, or "" if it has none yet.
func CompareWithPrefix(
	ctx context.Context, j *job.Job, database, prefix string, open OpenJob,
) (findings []flushstate.Finding, err error) {
	if flushstate.RegistryKey(prefix) == j.Keys.Registry {
		return nil, nil
	}
	texts, err := open(prefix, j.Name).Ledger.ReadRegistry(ctx)
	if err != nil {
		return nil, err
	}

	for _, name := range slices.Sorted(maps.Keys(texts)) {
		theirs, _ := decodeRegistration(texts[name]) // an unreadable registration counts as none

		// A copy of a database keeps its identity. Two jobs with the same name can't both write to the original.
		sharesDatabase := database != "" && theirs.Database == database && name != j.Name
		conflicts := describeRival(j.Routes, fmt.Sprintf("job %s under the prefix %q", name, prefix), theirs, sharesDatabase)
		if len(conflicts) == 0 {
			continue
		}

		status, err := open(prefix, name).Ledger.ReadStatus(ctx)
		if err != nil {
			return findings, err
		}
		if status.HasActiveWorker() || status.HasReadyWorker() {
			findings = append(findings, conflicts...)
		}
	}
	return findings, nil
}

// describeRival returns a finding for each of the routes that conflicts with another job's registration.
func describeRival(routes route.Routes, rival string, registered registration, sharesDatabase bool) []flushstate.Finding {
	var findings []flushstate.Finding
	for _, r := range routes {
		ours := Of(r)
		i := slices.IndexFunc(registered.Meanings, ours.conflictsWith)
		if i < 0 {
			continue
		}

		theirs := registered.Meanings[i]
		finding := flushstate.Finding{
			Mapping:     r.Name,
			Kind:        flushstate.KindOtherPrefix,
			Code:        flushstate.CodeOtherPrefix,
			IsWarning:   true,
			Problem:     fmt.Sprintf("%s consumes the keys %q", rival, theirs.Keys),
			Consequence: "each job gets only some of the changes",
			Remedy: "a prefix doesn't separate the application's keys; " +
				"stop one job, or give each environment its own Redis server or database number",
		}
		switch {
		case ours.sharesSetWith(theirs):
			finding.Problem = fmt.Sprintf("%s consumes the set %q", rival, theirs.ChangedSet)
		case !theirs.IsTaken:
			finding.Problem = fmt.Sprintf("%s copies the keys %q", rival, theirs.Keys)
			finding.Consequence = "it misses what this mapping consumes"
		case !ours.IsTaken:
			finding.Consequence = "this mapping misses most of their data"
		case sharesDatabase && ours.Table == theirs.Table:
			finding.IsWarning = false // they may share the work on purpose
			finding.Remedy = "unless both write to the same database, stop one job"
		}
		findings = append(findings, finding)
	}
	return findings
}
