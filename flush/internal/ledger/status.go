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
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var (
	statusScript = loadScript("status")
	memberScript = loadScript("member")
)

// A Status is the state of a job's records at one moment.
type Status struct {
	Dirty, Waiting Backlog
	Held           []Backlog // in the order of the tables
	Intake         int       // keys that an application has put into a set, and that have no version yet
	Versions       int       // keys that have a version, wherever their marks are
	Parked         int
	Epoch          int64
	Control        Control
	Reports        []Report
}

// A Backlog describes the marks of one sorted set.
type Backlog struct {
	Keys   int
	Oldest time.Duration
}

// A Report is what a process has said about itself.
type Report struct {
	Text string
	Age  time.Duration
}

// ReadStatus reads the status with one request.
func (l *Ledger) ReadStatus(ctx context.Context) (Status, error) {
	k := &l.keys
	keys := append([]string{k.Dirty, k.Parked, k.Epoch, k.Changed, k.Deleted, k.Control, k.Members, k.Versions}, l.deferredSets...)
	v, err := l.redis.EvalList(ctx, statusScript, 10, keys)
	if err != nil {
		return Status{}, err
	}
	deferred, _ := v[8].([]any)
	if len(deferred) != 2*len(l.deferredSets) {
		return Status{}, source.UnexpectedReply(v)
	}
	now := script.Number(v[0])
	s := Status{
		Dirty: parseBacklog(now, v[1:3]), Parked: parseCount(v[3]), Epoch: script.Number(v[4]), Intake: parseCount(v[5]),
		Control: parseControl(v[0], v[6]), Reports: parseReports(now, v[7]), Waiting: parseBacklog(now, deferred), Versions: parseCount(v[9]),
	}
	for pair := range slices.Chunk(deferred[2:], 2) {
		s.Held = append(s.Held, parseBacklog(now, pair))
	}
	return s, nil
}

// HasActiveWorker reports whether a process says that it is active.
func (s *Status) HasActiveWorker() bool {
	return slices.ContainsFunc(s.Reports, func(r Report) bool {
		var member struct{ Epoch int64 }
		return json.Unmarshal([]byte(r.Text), &member) == nil && member.Epoch > 0 && member.Epoch >= s.Epoch && r.Age < flushstate.MemberTimeout
	})
}

// ExchangeReports stores the report of a process, or removes it if text is "". It removes the reports that are older
// than maxAge, and returns all others. With a maxAge of 0, it leaves the others alone.
func (l *Ledger) ExchangeReports(ctx context.Context, id, text string, maxAge time.Duration) ([]Report, error) {
	v, err := l.redis.EvalList(ctx, memberScript, 2, []string{l.keys.Members}, id, text, strconv.FormatInt(maxAge.Microseconds(), 10))
	if err != nil {
		return nil, err
	}
	return parseReports(script.Number(v[0]), v[1]), nil
}

// parseBacklog parses the size of a sorted set, and the score of its oldest mark.
func parseBacklog(now int64, pair []any) Backlog {
	b := Backlog{Keys: parseCount(pair[0])}
	if since := script.Number(pair[1]); since > 0 {
		b.Oldest = ageAt(now, since)
	}
	return b
}

func parseReports(now int64, pairs any) []Report {
	var reports []Report
	for list := script.Texts(pairs); len(list) >= 2; list = list[2:] {
		since, text, _ := strings.Cut(list[1], " ")
		reports = append(reports, Report{text, ageAt(now, script.Number(since))})
	}
	return reports
}

func ageAt(now, since int64) time.Duration { return max(0, time.Duration(now-since)*time.Microsecond) }
