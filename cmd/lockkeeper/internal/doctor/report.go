package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Level is the severity of a finding.
type Level string

// Levels, from most to least severe.
const (
	Serious Level = "serious" // a lock can have two holders, changes can be lost, or nothing works
	Warning Level = "warning" // causes problems later, or when another component fails
	Note    Level = "note"    // useful to know, or impossible to check
	OK      Level = "ok"
)

func (l Level) rank() int { return slices.Index([]Level{Serious, Warning, Note, OK}, l) }

// A Finding is a result of a check.
type Finding struct {
	Check    string   `json:"check"` // set by Diagnose
	Level    Level    `json:"level"`
	What     string   `json:"what"`               // what the check found
	Why      string   `json:"why,omitempty"`      // why it matters
	Fix      string   `json:"fix,omitempty"`      // advice in prose
	Commands []string `json:"commands,omitempty"` // uppercase for redis-cli or psql, otherwise for a shell

	// Code names a warning for --ignore. A check must set it on every finding that can be a warning. Diagnose clears it
	// if the finding has another level, so a serious problem can't be accepted.
	Code       Code `json:"code,omitempty"`
	IsAccepted bool `json:"accepted,omitempty"` // --ignore has turned this warning into a note

	brief            string // printed after the name of a passing check in the text report
	short            string // set on a note that most correct setups get: a sentence that replaces it on a terminal
	failsHealthCheck bool   // it repeats a state for which status --check fails

	mapping  string   // the flush mapping that it is about, if any
	template template // set with mapping
}

// A Report holds the findings of all checks. Its JSON encoding is a public interface.
type Report struct {
	Redis    string    `json:"redis"`              // the address
	Server   string    `json:"server"`             // such as Redis 7.0.15
	Database string    `json:"database,omitempty"` // the flush job's database
	Verdict  Level     `json:"verdict"`            // the most severe level found
	Findings []Finding `json:"findings"`           // most severe first
	Rule     string    `json:"acl_rule"`           // the command that creates a least-privilege user
	At       time.Time `json:"at"`

	isStrict   bool   // warnings fail the command too
	isVerbose  bool   // a terminal gets the full report too
	unverified Sample // see FlushJob.listUnverified
}

// fails reports whether the command should exit with an error.
func (r *Report) fails() bool { return r.Verdict == Serious || r.isStrict && r.Verdict == Warning }

// Diagnose runs all checks on the facts of each primary. The first element also holds the facts that aren't specific to
// a server, such as the flush job's database.
func Diagnose(all ...*Facts) *Report {
	f := all[0]
	r := &Report{
		Redis:    f.Address,
		Server:   f.Info.product(),
		Verdict:  OK,
		Findings: []Finding{},
		Rule:     f.forServer(f.Required.And(f.Follow.Required)).Rule("locks"),
		At:       f.At,
	}
	if f.Database != nil {
		r.Database = f.Database.Name
	}

	if f.FlushJob != nil {
		r.unverified = f.FlushJob.listUnverified()
	}

	for _, c := range checks {
		if f.Info.isSentinel() && c.id != sentinelCheck {
			continue // the other checks do not apply to a Sentinel
		}

		for _, finding := range runOnAll(c.run, all) {
			finding.Check = c.id
			if finding.Level != Warning {
				finding.Code = ""
			}

			if f.Managed {
				finding.replaceConfigSet()
			}

			r.Findings = append(r.Findings, finding)
		}
	}

	r.judge()
	return r
}

// judge sorts the findings, and sets the verdict.
func (r *Report) judge() {
	slices.SortStableFunc(r.Findings, func(a, b Finding) int { return cmp.Compare(a.Level.rank(), b.Level.rank()) })
	if len(r.Findings) > 0 {
		r.Verdict = r.Findings[0].Level
	}
}

// replaceConfigSet turns CONFIG SET commands into prose advice, for servers that lack the command.
func (f *Finding) replaceConfigSet() {
	var settings, others []string
	for _, command := range f.Commands {
		if setting, ok := strings.CutPrefix(command, "CONFIG SET "); ok {
			settings = append(settings, setting)
		} else {
			others = append(others, command)
		}
	}

	if len(settings) == 0 {
		return
	}

	f.Commands = others
	if f.Fix != "" {
		f.Fix += "; "
	}

	f.Fix += "CONFIG SET is unavailable on this server, so set " + strings.Join(settings, ", ") +
		" in the settings of your managed service"
}

// pass returns the result of a check that found no problem.
func pass(format string, args ...any) []Finding {
	return []Finding{{Level: OK, What: fmt.Sprintf(format, args...)}}
}
