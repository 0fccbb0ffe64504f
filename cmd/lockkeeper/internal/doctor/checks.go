package doctor

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
)

// sentinelCheck is the only check that applies to a Sentinel.
const sentinelCheck = "sentinel"

// checks lists all checks. Findings of the same level appear in this order. Most functions are in
// the files check_*.go, and look.go reads the facts and settings that they need. A check returns
// nothing if it lacks its facts, or if it does not apply to the server.
var checks = []struct {
	id    string
	judge func(*Facts) []Finding
}{
	{"topology", checkTopology},
	{sentinelCheck, checkSentinel},
	{"role", checkRole},
	{"cluster", checkCluster},
	{"version", checkVersion},
	{"rights", checkRights},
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
}

func checkCrontab(f *Facts) []Finding {
	if f.CronFile == "" {
		return nil
	}

	return bad(Warning, "cron also runs this crontab's commands, from "+f.CronFile,
		"cron does not use locks, so each job runs an extra time on every host where cron is active",
		"remove the entries from cron; for instructions, run lockkeeper schedule check with the same flags")
}

// setting returns a setting as a number, or false if it is unknown or no whole number.
func (f *Facts) setting(name string) (int64, bool) {
	n, err := strconv.ParseInt(f.Config[name], 10, 64)
	return n, err == nil
}

// forServer leaves out the rights that the server does not know.
func (f *Facts) forServer(use rights.Requirements) rights.Requirements {
	if f.NoChannelRights {
		use.Channels = nil
	}

	return use
}

// rule returns the command that makes a user with the rights that Lockkeeper needs.
func (f *Facts) rule() string { return f.forServer(f.Use.And(f.Follow.Use)).Rule("locks") }

// harm returns the harm to locks and, if the server has a flush, the harm to its changes too.
func (f *Facts) harm(locks, flush string) string {
	if f.Flush {
		return locks + "; " + flush
	}

	return locks
}

// short returns a duration rounded to three digits, or in whole days if it is long.
func short(d time.Duration) string {
	if d >= 48*time.Hour {
		return strconv.Itoa(int(d/(24*time.Hour))) + " days"
	}

	unit := time.Duration(1)
	for d.Abs()/unit >= 1000 {
		unit *= 10
	}

	return d.Round(unit).String()
}

func size(n int64) string {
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

// String returns the known names, and the number of the others.
func (s Some) String() string {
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

// findOnAll returns the findings of a check on all servers. A finding that does not apply to all of them
// begins with the addresses.
func findOnAll(judge func(*Facts) []Finding, all []*Facts) []Finding {
	var found []Finding
	where := make(map[string][]string) // addresses, by finding
	for _, f := range all {
		for _, one := range judge(f) {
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

	faults := slices.DeleteFunc(slices.Clone(found), func(f Finding) bool { return f.Level == OK })
	if len(faults) == 0 {
		return found[:min(len(found), 1)]
	}

	for i := range faults {
		if at := where[fmt.Sprint(faults[i])]; len(at) < len(all) {
			faults[i].What = strings.Join(at, ", ") + ": " + faults[i].What
		}
	}

	return faults
}
