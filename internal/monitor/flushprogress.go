package monitor

import (
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// flushstate.JudgeFlush decides what is in the way of a job. This file gives it the facts, and puts its answer into words.

// JudgeProgress says what is in the way of a job with this status and this lock.
func JudgeProgress(s flush.Status, lock lockkeeper.State) flushstate.Progress {
	return copyFlush(s, lock, time.Time{}).Progress()
}

// Progress says what is in the way of the job. Package flush passes on the same facts for Engine.AwaitScans.
func (s *Flush) Progress() flushstate.Progress {
	facts := flushstate.FlushFacts{Epoch: s.Epoch, Emptied: s.Emptied != nil, GoneBack: s.Emptied != nil && s.Emptied.GoneBack, Loading: s.Loading, Restored: !s.Restored.IsZero()}
	switch {
	case s.Active == nil:
		facts.Lock = flushstate.LockFree
	case s.Active.Foreign:
		facts.Lock = flushstate.LockForeign
	default:
		facts.Lock = flushstate.LockHeld
	}
	for _, p := range s.Pauses {
		facts.Pauses = append(facts.Pauses, flushstate.PauseFacts{Table: p.Table, Retries: p.Retries})
	}
	for i := range s.Processes {
		p := &s.Processes[i]
		hasTrouble := p.Trouble != "" && p.Trouble != flush.ErrSteppedDown.Error() // such a process soon stands for election again
		member := flushstate.MemberFacts{Epoch: p.Epoch, Age: text.FromSeconds(p.SaidSeconds), IsReady: p.Ready, HasTrouble: hasTrouble}
		for _, scan := range p.Scans {
			member.Scans = append(member.Scans, flushstate.ScanFacts{Table: scan.Table, Failed: scan.Trouble != "", Refused: scan.Refused, NothingFits: scan.NothingFits})
		}
		facts.Members = append(facts.Members, member)
	}
	return flushstate.JudgeFlush(facts)
}

// describeObstacles returns one state for each kind of obstacle, the most urgent first.
func (s *Flush) describeObstacles() []State {
	var states []State
	for _, obstacle := range s.Progress().Obstacles {
		state := s.describeObstacle(obstacle)
		state.Fails = obstacle.Reason.FailsCheck()
		state.IsHalt = obstacle.Reason.IsHalt()
		if len(states) == 0 || states[len(states)-1].Name != state.Name {
			states = append(states, *state)
		}
	}
	return states
}

func (s *Flush) describeObstacle(o flushstate.Obstacle) *State {
	switch o.Reason {
	case flushstate.Loading:
		return newState(StateLoading, "flush load is filling Redis from the rows, and the workers wait for it; "+s.Remaining(), "")
	case flushstate.ForeignLock:
		return s.describeForeignLock()
	case flushstate.JobPaused:
		p := s.Pauses[o.Index]
		return newState(StatePaused, fmt.Sprintf("%s: %s; %s", p.describeStart(), text.Line(p.Reason), s.Remaining()), "to resume it: "+s.of.Command("resume"))
	case flushstate.StandbyTrouble:
		p := &s.Processes[o.Index]
		return s.describeTrouble(p, fmt.Sprintf("no process is active, and %s says: %s; %s", p.Label, text.Line(p.Trouble), s.Remaining()))
	case flushstate.Takeover:
		return s.describeTakeover()
	case flushstate.NoProcess:
		return s.describeNoProcess()
	case flushstate.WorkerTrouble:
		return s.describeWorkerTrouble(&s.Processes[o.Index])
	case flushstate.MappingPaused, flushstate.MappingRetried:
		return s.describePausedMappings()
	case flushstate.ScanRefused:
		scan := s.Scans()[o.Index]
		return s.of.DescribeRefusedScan(scan.Table, scan.Keys, scan.Gone)
	case flushstate.ScanFailed:
		scan := s.Scans()[o.Index]
		_, do := s.classifyTrouble(scan.Trouble, scan.TroubleSource)
		return newState(StateScanFailed, fmt.Sprintf("changes of the table %s may not arrive; %s says: %s", scan.Table, s.Worker().Label, text.Line(scan.Trouble)), do)
	case flushstate.NothingFits:
		return s.describeNothingFits(s.Scans()[o.Index])
	}
	return s.describeHalt(o.Reason)
}

func (s *Flush) describeWorkerTrouble(p *FlushProcess) *State {
	comfort := "nothing is lost, "
	if p.troubleSource == flushstate.TroubleOfDroppedTables {
		comfort = ""
	}
	return s.describeTrouble(p, fmt.Sprintf("%s says: %s; %s%s", p.Label, text.Line(p.Trouble), comfort, s.Remaining()))
}

func (s *Flush) describeForeignLock() *State {
	left := "it has no TTL, and stays until it is deleted"
	if s.Active.LeaseSeconds >= 0 {
		left = fmt.Sprintf("it has %s left", text.Duration(text.FromSeconds(s.Active.LeaseSeconds)))
	}
	return newState(StateForeign, "the key of the lock has a value that is not Lockkeeper's; "+left, "find out which program has set the key")
}

func (s *Flush) describeTakeover() *State {
	running := 0
	for i := range s.Processes {
		if s.Processes[i].Role != RoleSilent {
			running++
		}
	}
	return newState(StateInactive, fmt.Sprintf("%s by, and one should be active in a moment; %s", text.Count(running, "process stands", "processes stand"), s.Remaining()), "")
}

func (s *Flush) describeNoProcess() *State {
	what := s.Remaining()
	if s.Epoch == 0 {
		what += ", and no process of this job was ever active here (are --redis and --prefix right?), or Redis has lost its data"
	}
	return newState(StateInactive, what, "start one: "+s.of.Command("run"))
}

func (s *Flush) describeNothingFits(scan flush.ScanResult) *State {
	what := fmt.Sprintf("the mapping %s finds %s, but nothing there fits it, so it writes nothing", scan.Table, text.Count(scan.Keys, "key", "keys"))
	if scan.WhyIgnored != "" {
		what += " (" + text.Line(scan.WhyIgnored) + ")"
	}
	return newState(StateNothingFits, what, "compare its patterns and fields with the data: "+s.of.Command("plan"))
}
