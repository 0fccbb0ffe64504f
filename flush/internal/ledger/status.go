package ledger

import (
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var statusScript = loadScript("status")

// A Status is a snapshot of a job's records.
type Status struct {
	Dirty, Waiting DirtyCount
	Held           []DirtyCount // for each mapping in order, the marks that wait for its pause to end
	Intake         int          // keys that an application has put into a set, and that have no version yet
	Versions       int          // keys that have a version, wherever their marks are
	Parked         int
	Epoch          int64
	Control        Control
	Reports        []Report
}

// A DirtyCount describes the marks of one sorted set.
type DirtyCount struct {
	Keys   int
	Oldest time.Duration // the age of the oldest mark
}

// The layout of the reply of status.lua.
const (
	statusTime = iota
	statusDirty
	statusOldestDirty
	statusParked
	statusEpoch
	statusIntake
	statusControl
	statusReports
	statusWaitSets
	statusVersions
	statusReplyLength
)

// ReadStatus reads the status in one request.
func (l *Ledger) ReadStatus(ctx context.Context) (Status, error) {
	k := &l.keys
	keys := []string{k.Dirty, k.Parked, k.Epoch, k.Changed, k.Deleted, k.Control, k.Members, k.Versions}
	keys = append(keys, l.waitSets...)
	reply, err := l.redis.EvalList(ctx, statusScript, statusReplyLength, keys)
	if err != nil {
		return Status{}, err
	}

	// Each wait set has a size and an oldest score. The waiting set comes first, then the held sets.
	const valuesPerSet = 2
	waitSets, _ := reply[statusWaitSets].([]any)
	if len(waitSets) != valuesPerSet*len(l.waitSets) {
		return Status{}, source.UnexpectedReply(reply)
	}
	waiting := waitSets[:valuesPerSet]
	heldSets := waitSets[valuesPerSet:]

	now := script.Number(reply[statusTime])
	status := Status{
		Dirty:    parseDirtyCount(now, reply[statusDirty], reply[statusOldestDirty]),
		Waiting:  parseDirtyCount(now, waiting[0], waiting[1]),
		Intake:   parseCount(reply[statusIntake]),
		Versions: parseCount(reply[statusVersions]),
		Parked:   parseCount(reply[statusParked]),
		Epoch:    script.Number(reply[statusEpoch]),
		Control:  l.parseControl(reply[statusTime], reply[statusControl]),
		Reports:  parseReports(now, reply[statusReports]),
	}
	for held := range slices.Chunk(heldSets, valuesPerSet) {
		status.Held = append(status.Held, parseDirtyCount(now, held[0], held[1]))
	}
	return status, nil
}

// parseDirtyCount describes a sorted set of marks. A score is the time at which the key became dirty, in
// microseconds.
func parseDirtyCount(now int64, size, oldestScore any) DirtyCount {
	count := DirtyCount{Keys: parseCount(size)}
	if since := script.Number(oldestScore); since > 0 {
		count.Oldest = ageAt(now, since)
	}
	return count
}

// ageAt returns the time between two timestamps in microseconds, or 0 if since is in the future.
func ageAt(now, since int64) time.Duration { return max(0, time.Duration(now-since)*time.Microsecond) }

var memberScript = loadScript("member")

// A Report is the state that a worker has published about itself.
type Report struct {
	Text string
	Age  time.Duration
}

// ExchangeReports stores the report of a process, or removes it if text is "". It deletes the reports older
// than maxAge, and returns the rest. With a maxAge of 0, it neither reads nor deletes the reports of other
// processes.
func (l *Ledger) ExchangeReports(ctx context.Context, id, text string, maxAge time.Duration) ([]Report, error) {
	return l.exchange(ctx, l.keys.Members, id, text, maxAge)
}

// exchange is ExchangeReports for any hash.
func (l *Ledger) exchange(ctx context.Context, hash, id, text string, maxAge time.Duration) ([]Report, error) {
	const replyLength = 2 // the server's time and the reports
	maxAgeMicros := strconv.FormatInt(maxAge.Microseconds(), 10)
	reply, err := l.redis.EvalList(ctx, memberScript, replyLength, []string{hash}, id, text, maxAgeMicros)
	if err != nil {
		return nil, err
	}

	now := script.Number(reply[0])
	return parseReports(now, reply[1]), nil
}

// parseReports parses the fields and values of the Keys.Members hash. Each value is a time in microseconds, a
// space and the report.
func parseReports(now int64, reply any) []Report {
	var reports []Report
	pairs := script.Texts(reply)
	for i := 0; i+1 < len(pairs); i += 2 {
		value := pairs[i+1]
		publishedAt, text, _ := strings.Cut(value, " ")
		age := time.Duration(now-script.Number(publishedAt)) * time.Microsecond
		if age < -flushstate.MaxAhead { // the clock went back, and a live worker is about to report again
			age = -age
		}
		reports = append(reports, Report{Text: text, Age: max(0, age)})
	}
	return reports
}

// HasActiveWorker reports whether a worker has recently reported itself as active.
func (s *Status) HasActiveWorker() bool { return s.activeReport() != nil }

// HasReadyWorker reports whether any worker, active or standby, has recently reported that it can reach the database.
func (s *Status) HasReadyWorker() bool {
	return slices.ContainsFunc(s.Reports, func(report Report) bool {
		var member workerReport
		if err := json.Unmarshal([]byte(report.Text), &member); err != nil {
			return false
		}
		return member.Ready && report.Age < flushstate.MemberTimeout
	})
}

// HasScanned reports whether the active worker has answered a scan request, and has no failed scan for the mapping.
func (s *Status) HasScanned(mapping string, request int64) bool {
	worker := s.activeReport()
	if worker == nil {
		return false
	}
	for _, scan := range worker.Scans {
		if scan.Table == mapping && scan.Trouble != "" {
			return false
		}
	}
	// A failed scan has no result while it is being retried.
	return len(worker.ScanDelays) == 0 || (worker.ScanRequest >= request && len(worker.Scans) >= len(worker.ScanDelays))
}

// LongestScan returns the longest duration among the active worker's latest scans.
func (s *Status) LongestScan() (longest time.Duration) {
	if worker := s.activeReport(); worker != nil {
		for _, scan := range worker.Scans {
			longest = max(longest, scan.Took)
		}
	}
	return longest
}

// A workerReport has the fields of flush.Member that other jobs read.
type workerReport struct {
	Ready bool
	Epoch int64
	Scans []struct {
		Table, Trouble string
		Took           time.Duration
	}
	ScanDelays  map[string]time.Duration `json:"scan_delays"` // has an element for each scanned mapping
	ScanRequest int64                    `json:"scan_request"`
}

// activeReport returns the report of the active worker, or nil.
func (s *Status) activeReport() *workerReport {
	for _, report := range s.Reports {
		var member workerReport
		if err := json.Unmarshal([]byte(report.Text), &member); err != nil {
			continue
		}

		// A standby reports no epoch, and a worker that was replaced reports an old one.
		hasCurrentEpoch := member.Epoch > 0 && member.Epoch >= s.Epoch
		if hasCurrentEpoch && report.Age < flushstate.MemberTimeout {
			return &member
		}
	}
	return nil
}
