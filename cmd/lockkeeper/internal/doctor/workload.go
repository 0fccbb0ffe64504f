package doctor

import (
	"regexp"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/schedulecmd"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A workload is how Lockkeeper will use the server, according to the flags and the config file.
type workload struct {
	ttl           time.Duration // from --ttl, or else from the config file, or else the default
	isTTLGiven    bool          // --ttl is set
	hasSchedulers bool          // --schedule is set, or the file is a schedule or crontab

	// At most one of these is set.
	flushJob *flushfile.Definition
	schedule *config.Schedule // a schedule config file or a crontab
}

// loadWorkload combines the flags with the file given by --crontab or -f, if any.
func loadWorkload(a *cli.App, c *cobra.Command, flags doctorFlags) (workload, error) {
	w := workload{ttl: flags.ttl, isTTLGiven: c.Flags().Changed("ttl"), hasSchedulers: flags.schedule}
	crontab, err := schedulecmd.LoadCrontab(a, c)
	switch {
	case err != nil:
		return workload{}, err
	case crontab != nil:
		w.schedule = crontab
		w.hasSchedulers = true
		return w, nil
	case !c.Flags().Changed(cli.FileFlag):
		return w, nil
	}

	name, data, err := a.ReadFile(c, "flush or schedule")
	if err != nil {
		return workload{}, err
	}

	if config.IsSchedule(data) {
		return w.withSchedule(name, data)
	}

	return w.withFlushJob(a, name, data)
}

func (w workload) withSchedule(name string, data []byte) (workload, error) {
	schedule, err := config.ParseSchedule(data, name)
	if err != nil {
		return workload{}, err
	}

	w.schedule = schedule
	w.hasSchedulers = true
	if !w.isTTLGiven {
		w.ttl = schedule.TTL
	}

	return w, nil
}

func (w workload) withFlushJob(a *cli.App, name string, data []byte) (workload, error) {
	job, err := flushfile.Parse(a, name, data)
	if err != nil {
		return workload{}, err
	}

	if err := job.NeedDatabase(); err != nil {
		return workload{}, err
	}

	w.flushJob = job
	if !w.isTTLGiven {
		w.ttl = job.TTL
	}

	return w, nil
}

func (w workload) hasFile() bool { return w.flushJob != nil || w.schedule != nil }

// takes reports whether there is a flush job with take mappings.
func (w workload) takes() bool { return w.flushJob != nil && len(w.flushJob.NamesWithTake("")) > 0 }

// cronFile returns the value for Facts.CronFile.
func (w workload) cronFile() string {
	if w.schedule == nil || w.schedule.Crontab == nil {
		return ""
	}

	return w.schedule.Crontab.CronFile
}

// requiredPermissions returns the permissions that the Redis user needs.
func (w workload) requiredPermissions(prefix string, s *cli.Server) acl.Requirements {
	onCluster := s.Topology() == cli.Cluster
	required := acl.Locks(prefix)
	if s.Options().DB != 0 {
		required.Commands = append(required.Commands, "select")
	}

	if onCluster {
		required.Commands = append(required.Commands, "cluster|slots", "asking")
	}

	if w.flushJob != nil {
		mappings := w.flushJob.Mappings
		required = required.And(acl.Worker(dataKeys(mappings)...))
		required = required.And(acl.Requirements{Commands: flush.FurtherCommands(mappings)})
		if onCluster && w.takes() {
			required = required.And(acl.TakeOnCluster(prefix))
		}

		hasChangedSet := slices.ContainsFunc(mappings, func(m flush.Mapping) bool { return m.Changed != "" })
		if onCluster && hasChangedSet {
			required = required.And(acl.ChangedOnCluster(prefix))
		}
	}

	if w.hasSchedulers {
		required = required.And(acl.Schedule())
	}

	return required
}

// keyPart matches a placeholder such as {id}, or an escaped (doubled) brace, in a mapping's key pattern.
var keyPart = regexp.MustCompile(`\{\{|\}\}|\{[^{}]*\}`)

// dataKeys returns ACL patterns that match the mappings' Redis keys.
func dataKeys(mappings []flush.Mapping) []string {
	patterns := make([]string, len(mappings))
	for i := range mappings {
		patterns[i] = keyPart.ReplaceAllStringFunc(script.EscapeGlob(mappings[i].Keys), func(part string) string {
			if part == "{{" || part == "}}" {
				return part[:1]
			}

			return "*"
		})
	}

	for i := range mappings {
		if set := mappings[i].Changed; set != "" {
			patterns = append(patterns, script.EscapeGlob(set))
		}
	}

	return patterns
}
