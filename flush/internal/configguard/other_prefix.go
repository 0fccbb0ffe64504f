package configguard

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// This file reports the conflicts with jobs under other prefixes that no pause settles (owners.go): one of the jobs only
// copies the keys, they share a database, or it is unknown which consumed the keys first.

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
		hasConflict := func(r *route.Route) bool {
			ours := Of(r)
			return slices.ContainsFunc(theirs.Meanings, ours.conflictsWith)
		}
		if !slices.ContainsFunc(j.Routes, hasConflict) {
			continue
		}

		status, err := open(prefix, name).Ledger.ReadStatus(ctx)
		if err != nil {
			return findings, err
		}
		if !status.HasActiveWorker() && !status.HasReadyWorker() {
			continue
		}
		control, err := j.Ledger.ReadControl(ctx)
		if err != nil {
			return findings, err
		}

		// A copy of a database keeps its identity. Two jobs with the same name can't both write to the original.
		sharesDatabase := database != "" && theirs.Database == database && name != j.Name
		other := rival{Job: name, Prefix: prefix, meanings: theirs.Meanings, status: status}
		findings = append(findings, other.describeConflicts(j.Routes, control, sharesDatabase)...)
	}
	return findings, nil
}

// findUnsettled returns a mapping of the rival that conflicts with r, unless a pause or an exception separates them.
func (o *rival) findUnsettled(r *route.Route, c ledger.Control) (theirs Meaning, found bool) {
	if c.MappingPause(r.Name).HasOwner() {
		return Meaning{}, false
	}
	ours, ourKeys := Of(r), keySetOf(r)
	theirUses := readFirstUses(o.status.Control)
	for _, theirs := range o.meanings {
		theirKeys, _ := theirUses.find(theirs)
		isExcepted := !ours.sharesSetWith(theirs) && (ourKeys.excepts(theirKeys) || theirKeys.excepts(ourKeys))
		if ours.conflictsWith(theirs) && !isExcepted && !o.status.Control.MappingPause(theirs.Mapping).HasOwner() {
			return theirs, true
		}
	}
	return Meaning{}, false
}

// describeConflicts returns a finding for each of the routes that conflicts with the rival.
func (o *rival) describeConflicts(routes route.Routes, c ledger.Control, sharesDatabase bool) []flushstate.Finding {
	var findings []flushstate.Finding
	rival := describeJob(o.Job, o.Prefix)
	for _, r := range routes {
		theirs, found := o.findUnsettled(r, c)
		if !found {
			continue
		}

		ours := Of(r)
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
		if hasNeverRun := c.Meanings() == ""; hasNeverRun && !sharesDatabase && keySetOf(r).overlaps(keySet{Source: theirs}) {
			finding.Consequence = "only the job that was there first gets their changes"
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
