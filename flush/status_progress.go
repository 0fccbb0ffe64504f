package flush

import (
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// progress returns which worker is active, and the obstacles that keep the job from flushing, such as a halt, a
// pause or a failed scan. It omits those that depend on the job's lock, which a Status doesn't describe.
func (s *Status) progress() flushstate.Progress {
	return flushstate.JudgeFlush(s.Facts())
}

// activeWorker returns the active worker, if there is one.
func (s *Status) activeWorker() (Member, bool) {
	index := s.progress().Worker
	if index < 0 {
		return Member{}, false
	}
	return s.Members[index], true
}

// Facts lets the lockkeeper command and the dashboard derive the job's state from the same input as this package.
// Its result is internal and not part of the stable API.
func (s *Status) Facts() flushstate.FlushFacts {
	return flushstate.FlushFacts{
		ReadAt:   s.readAt,
		Epoch:    s.Epoch,
		Emptied:  s.Emptied != nil,
		GoneBack: s.Emptied != nil && s.Emptied.GoneBack,
		Loading:  s.Loading,
		Restored: !s.Restored.IsZero(),
		Lock:     flushstate.LockUnknown,
		Pauses:   lists.Map(s.Pauses, pauseFacts),
		Members:  lists.Map(s.Members, memberFacts),
	}
}

func pauseFacts(p Pause) flushstate.PauseFacts {
	return flushstate.PauseFacts{Table: p.Table, Retries: p.Retries}
}

func memberFacts(m Member) flushstate.MemberFacts {
	return flushstate.MemberFacts{
		Epoch:      m.Epoch,
		Age:        m.Age,
		IsReady:    m.Ready,
		HasTrouble: flushstate.IsFailure(m.Trouble),
		Scans:      lists.Map(m.Scans, scanFacts),
	}
}

func scanFacts(scan ScanResult) flushstate.ScanFacts {
	return flushstate.ScanFacts{
		Table:       scan.Table,
		Failed:      scan.Trouble != "",
		Refused:     scan.Refused,
		NothingFits: scan.NothingFits,
	}
}

// scannedMappings returns the mappings whose changes a running worker will find by scanning.
func (s *Status) scannedMappings() []string {
	progress := s.progress()
	if progress.AwaitsLoad() { // the whole job is halted, or a load is running
		return nil
	}

	member, _ := findWorker(s, progress)
	scanned := maps.Clone(member.ScanDelays)
	for _, obstacle := range progress.Obstacles { // such as a pause or a failed scan
		delete(scanned, obstacle.Table)
	}
	return slices.Collect(maps.Keys(scanned))
}

// findWorker returns the active worker, or else a healthy standby, or else the zero Member.
func findWorker(s *Status, progress flushstate.Progress) (worker Member, isActive bool) {
	switch {
	case progress.Worker >= 0:
		return s.Members[progress.Worker], true
	case progress.Candidate >= 0:
		return s.Members[progress.Candidate], false
	}
	return Member{}, false
}
