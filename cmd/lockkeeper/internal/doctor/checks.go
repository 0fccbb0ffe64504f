package doctor

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
)

// sentinelCheck is the only check that applies to a Sentinel.
const sentinelCheck = "sentinel"

// checks lists all checks, in the order in which findings of the same level are reported. Most are defined in
// check_*.go, and inspect.go collects their facts. A check returns nothing if its facts are unknown or it doesn't apply
// to the server.
var checks = []struct {
	id  string
	run func(*Facts) []Finding
}{
	{"topology", checkTopology},
	{sentinelCheck, checkSentinel},
	{"role", checkRole},
	{"cluster", checkCluster},
	{"version", checkVersion},
	{"rights", checkPermissions},
	{"lock", checkLock},
	{"eviction", checkEviction},
	{"memory", checkMemory},
	{"writes", checkWrites},
	{"persistence", checkPersistence},
	{"replicas", checkReplicas},
	{"failover", checkFailover},
	{"clock", checkClock},
	{"latency", checkLatency},
	{"stalls", checkStalls},
	{"keys", checkKeys},
	{"prefix", checkPrefix},
	{"password", checkPassword},
	{"encryption", checkEncryption},
	{"connections", checkConnections},
	{"subscriptions", checkSubscriptions},
	{"scripts", checkScripts},
	{"settings", checkSettings},
	{"take", checkTake},
	{"follow", checkFollow},
	{"database", checkDatabase},
	{"tables", checkTables},
	{"sessions", checkSessions},
	{"commits", checkCommits},
	{"crontab", checkCrontab},
	{"job", checkJob},
	{"status", checkStatus},
	{"standby", checkStandby},
}

func checkCrontab(f *Facts) []Finding {
	if f.CronFile == "" {
		return nil
	}

	return []Finding{{
		Level: Warning,
		Code:  codeCrontab,
		What:  "cron also runs this crontab's commands, from " + f.CronFile,
		Why:   "cron does not use locks, so each job runs an extra time on every host where cron is active",
		Fix:   "remove the entries from cron; for instructions, run lockkeeper schedule check with the same flags",
	}}
}

// setting returns an integer setting, or false if it is unknown or not an integer.
func (f *Facts) setting(name string) (int64, bool) {
	return Info(f.Config).number(name)
}

// clusterNodeTimeout returns the cluster-node-timeout setting, or false if it is unknown.
func (f *Facts) clusterNodeTimeout() (time.Duration, bool) {
	ms, isKnown := f.setting("cluster-node-timeout")
	return time.Duration(ms) * time.Millisecond, isKnown
}

// hasNoReplica reports whether the server is known to have no replica.
func (f *Facts) hasNoReplica() bool { return f.Info.listsReplicas() && len(f.Replicas) == 0 }

// forServer removes the permissions that the server doesn't support.
func (f *Facts) forServer(use acl.Requirements) acl.Requirements {
	if f.NoChannelACLs {
		use.Channels = nil
	}

	return use
}

// consequences returns a problem's effect on locks, followed by its effect on the flush job if there is one.
func (f *Facts) consequences(locks, flush string) string {
	if f.Flush {
		return locks + "; " + flush
	}

	return locks
}

// formatDuration rounds d to three significant digits, or to whole days from 48 hours up.
func formatDuration(d time.Duration) string {
	if d >= 48*time.Hour {
		return strconv.Itoa(int(d/(24*time.Hour))) + " days"
	}

	unit := time.Duration(1)
	for d.Abs()/unit >= 1000 {
		unit *= 10
	}

	return d.Round(unit).String()
}

func formatBytes(n int64) string {
	for _, unit := range []struct {
		name  string
		bytes int64
	}{{"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}} {
		if n >= unit.bytes {
			return strconv.FormatFloat(float64(n)/float64(unit.bytes), 'f', 1, 64) + " " + unit.name
		}
	}

	return plural(n, "byte", "bytes")
}

func plural(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}

	return strconv.FormatInt(n, 10) + " " + many
}

// String lists the sampled names and counts the rest.
func (s Sample) String() string {
	quoted := make([]string, len(s.Names))
	for i, name := range s.Names {
		quoted[i] = strconv.Quote(name)
	}

	text := strings.Join(quoted, ", ")
	if more := s.N - len(s.Names); more > 0 {
		text += " and " + strconv.Itoa(more) + " more"
	}

	return text
}

// runOnAll runs a check on every server and merges the findings. Those that apply to only some servers are prefixed
// with their addresses.
func runOnAll(check func(*Facts) []Finding, all []*Facts) []Finding {
	var found []Finding
	where := make(map[string][]string) // addresses, by finding
	for _, f := range all {
		for _, one := range check(f) {
			text := fmt.Sprint(one)
			if where[text] == nil {
				found = append(found, one)
			}

			where[text] = append(where[text], f.Server)
		}
	}

	if len(all) < 2 {
		return found
	}

	problems := slices.DeleteFunc(slices.Clone(found), func(f Finding) bool { return f.Level == OK })
	if len(problems) == 0 {
		return found[:min(len(found), 1)]
	}

	for i := range problems {
		if at := where[fmt.Sprint(problems[i])]; len(at) < len(all) {
			problems[i].What = strings.Join(at, ", ") + ": " + problems[i].What
			problems[i].short = "" // servers that differ aren't routine
		}
	}

	return problems
}

// oneLine formats a multiline error, such as one from errors.Join, as a single line.
func oneLine(err error) string {
	return strings.Join(strings.FieldsFunc(err.Error(), func(r rune) bool { return r == '\n' }), "; ")
}
