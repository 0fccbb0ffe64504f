package doctor

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Level says how serious a finding is.
type Level string

// The levels, the worst first.
const (
	Serious Level = "serious" // two processes can get the same lock, changes can be lost, or nothing works
	Warning Level = "warning" // causes trouble later, or when another part fails
	Note    Level = "note"    // useful to know, or impossible to check
	OK      Level = "ok"
)

func (l Level) rank() int { return slices.Index([]Level{Serious, Warning, Note, OK}, l) }

// A Finding is a result of a check.
type Finding struct {
	Check    string   `json:"check"`
	Level    Level    `json:"level"`
	What     string   `json:"what"`
	Why      string   `json:"why,omitempty"`
	Fix      string   `json:"fix,omitempty"`      // in words
	Commands []string `json:"commands,omitempty"` // to paste: in capitals for redis-cli or psql, others for a shell

	brief string // follows the name of a check that is OK, in the text of the report
}

// A Report has the findings of all checks. Its JSON is part of the program's interface.
type Report struct {
	Redis    string    `json:"redis"`              // the address
	Server   string    `json:"server"`             // such as Redis 7.0.15
	Database string    `json:"database,omitempty"` // of the flush
	Verdict  Level     `json:"verdict"`            // the worst level of a finding
	Findings []Finding `json:"findings"`           // the worst first
	Rule     string    `json:"acl_rule"`           // the command that makes a user with exactly the needed rights
	At       time.Time `json:"at"`
}

// Judge runs all checks on the facts of the primaries. The first one also has the facts that are not about
// a single server, such as the database of a flush.
func Judge(all ...*Facts) *Report {
	f := all[0]
	r := &Report{Redis: f.Address, Server: f.Info.product(), Verdict: OK, Findings: []Finding{}, Rule: f.rule(), At: f.At}
	if f.Database != nil {
		r.Database = f.Database.Name
	}

	for _, c := range checks {
		if f.Info.isSentinel() && c.id != sentinelCheck {
			continue // the other checks do not apply to a Sentinel
		}

		for _, finding := range findOnAll(c.judge, all) {
			finding.Check = c.id
			if f.Managed {
				finding.nameSettings()
			}

			r.Findings = append(r.Findings, finding)
		}
	}

	slices.SortStableFunc(r.Findings, func(a, b Finding) int { return cmp.Compare(a.Level.rank(), b.Level.rank()) })
	if len(r.Findings) > 0 {
		r.Verdict = r.Findings[0].Level
	}

	return r
}

// nameSettings replaces CONFIG SET commands by the names of the settings, for a server without CONFIG SET.
func (f *Finding) nameSettings() {
	var settings, others []string
	for _, command := range f.Commands {
		if setting, ok := strings.CutPrefix(command, "CONFIG SET "); ok {
			settings = append(settings, setting)
		} else {
			others = append(others, command)
		}
	}

	if len(settings) > 0 {
		f.Commands = others
		f.Fix = strings.TrimPrefix(f.Fix+"; ", "; ") + "CONFIG SET is unavailable on this server, so set " + strings.Join(settings, ", ") + " in the settings of your managed service"
	}
}

// count returns the number of findings with a level.
func (r *Report) count(l Level) (n int) {
	for i := range r.Findings {
		if r.Findings[i].Level == l {
			n++
		}
	}

	return n
}

// fine returns the finding of a check without a problem.
func fine(format string, args ...any) []Finding {
	return []Finding{{Level: OK, What: fmt.Sprintf(format, args...)}}
}

// bad returns one problem.
func bad(level Level, what, why, fix string, commands ...string) []Finding {
	return []Finding{{Level: level, What: what, Why: why, Fix: fix, Commands: commands}}
}
