package monitor

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// core.JudgeFlush decides what is in the way of a job. This file gives it the facts, and puts its answer into words.

// JudgeProgress says what is in the way of a job with this status and this lock.
func JudgeProgress(s flush.Status, lock lockkeeper.State) core.Progress {
	return copyFlush(s, lock, time.Time{}).Progress()
}

// Progress says what is in the way of the job. Package flush passes on the same facts for Engine.AwaitScans.
func (s *Flush) Progress() core.Progress {
	facts := core.FlushFacts{Epoch: s.Epoch, Emptied: s.Emptied != nil, GoneBack: s.Emptied != nil && s.Emptied.GoneBack, Loading: s.Loading, Restored: !s.Restored.IsZero()}
	switch {
	case s.Active == nil:
		facts.Lock = core.LockFree
	case s.Active.Foreign:
		facts.Lock = core.LockForeign
	default:
		facts.Lock = core.LockHeld
	}
	for _, p := range s.Pauses {
		facts.Pauses = append(facts.Pauses, core.PauseFacts{Table: p.Table, Retries: p.Retries})
	}
	for i := range s.Processes {
		p := &s.Processes[i]
		member := core.MemberFacts{Epoch: p.Epoch, Age: text.FromSeconds(p.SaidSeconds), IsReady: p.Ready, HasTrouble: p.Trouble != ""}
		for _, scan := range p.Scans {
			member.Scans = append(member.Scans, core.ScanFacts{Table: scan.Table, Failed: scan.Trouble != "", Refused: scan.Refused, NothingFits: scan.NothingFits})
		}
		facts.Members = append(facts.Members, member)
	}
	return core.JudgeFlush(facts)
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

func (s *Flush) describeObstacle(o core.Obstacle) *State {
	switch o.Reason {
	case core.Loading:
		return newState(StateLoading, "flush load is filling Redis from the rows, and the workers wait for it; "+s.Remaining(), "")
	case core.ForeignLock:
		return s.describeForeignLock()
	case core.JobPaused:
		p := s.Pauses[o.Index]
		return newState(StatePaused, fmt.Sprintf("%s: %s; %s", p.describeStart(), text.Line(p.Reason), s.Remaining()), "to resume it: "+s.of.Command("resume"))
	case core.StandbyTrouble:
		p := &s.Processes[o.Index]
		name, do := s.classifyTrouble(p.Trouble, p.troubleSource)
		return newState(name, fmt.Sprintf("no process is active, and %s says: %s; %s", p.Label, text.Line(p.Trouble), s.Remaining()), do)
	case core.Takeover:
		return s.describeTakeover()
	case core.NoProcess:
		return s.describeNoProcess()
	case core.WorkerTrouble:
		return s.describeWorkerTrouble(&s.Processes[o.Index])
	case core.MappingPaused, core.MappingRetried:
		return s.describePausedMappings()
	case core.ScanRefused:
		scan := s.Scans()[o.Index]
		return s.of.DescribeRefusedScan(scan.Table, scan.Keys, scan.Gone)
	case core.ScanFailed:
		scan := s.Scans()[o.Index]
		_, do := s.classifyTrouble(scan.Trouble, scan.TroubleSource)
		return newState(StateScanFailed, fmt.Sprintf("changes of the table %s may not arrive; %s says: %s", scan.Table, s.Worker().Label, text.Line(scan.Trouble)), do)
	case core.NothingFits:
		return s.describeNothingFits(s.Scans()[o.Index])
	}
	return s.describeHalt(o.Reason)
}

func (s *Flush) describeWorkerTrouble(p *FlushProcess) *State {
	name, do := s.classifyTrouble(p.Trouble, p.troubleSource)
	comfort := "nothing is lost, "
	if p.troubleSource == core.TroubleOfDroppedTables {
		comfort = ""
	}
	return newState(name, fmt.Sprintf("%s says: %s; %s%s", p.Label, text.Line(p.Trouble), comfort, s.Remaining()), do)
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

func (p *FlushPause) describeStart() string {
	return PausedBy(p.By, p.Since, text.FromSeconds(p.Seconds))
}

func (p *FlushPause) describeResume() string {
	if p.ChangesMeaning {
		return "to accept this change: "
	}
	return "to resume it: "
}

func (s *Flush) describePausedMappings() *State {
	var list []string
	var resume, repair string
	for _, p := range s.Pauses {
		if p.Table == "" {
			continue
		}
		what := fmt.Sprintf("table %s was paused %s: %s", p.Table, p.describeStart(), text.Line(p.Reason))
		if p.Retries {
			what += " (the worker tries it again by itself)"
			repair = s.suggestRepair(p.Reason)
		} else if resume == "" {
			resume = p.describeResume() + s.of.Command("resume --table "+p.Table)
		}
		list = append(list, what)
	}
	return newState(StateMapping, strings.Join(list, "; "), cmp.Or(resume, repair))
}

// deniedRight matches the codes of PostgreSQL, MariaDB and MySQL for a missing right. The message can be in any language.
var deniedRight = regexp.MustCompile(`SQLSTATE 42501|Error (1142|1143|1370)\b`)

const grantRedisRights = "give the user the rights that docs/operations/redis.md#rights lists"

// suggestRepair returns the remedy for a mapping that the worker has paused. It goes by what the servers have said.
func (s *Flush) suggestRepair(reason string) string {
	switch {
	case deniedRight.MatchString(reason):
		return "grant the right that the database names; a trigger or function may need one on another table"
	case script.Denied(reason):
		return grantRedisRights
	}
	return "compare the tables with the file: " + s.of.Command("migrate")
}

func (s *Flush) describeNothingFits(scan flush.ScanResult) *State {
	what := fmt.Sprintf("the mapping %s finds %s, but nothing there fits it, so it writes nothing", scan.Table, text.Count(scan.Keys, "key", "keys"))
	if scan.WhyIgnored != "" {
		what += " (" + text.Line(scan.WhyIgnored) + ")"
	}
	return newState(StateNothingFits, what, "compare its patterns and fields with the data: "+s.of.Command("plan"))
}

// classifyTrouble returns the state for the error that a process reports, and the remedy.
func (s *Flush) classifyTrouble(trouble, source string) (name, do string) {
	if source == "" {
		source = guessTroubleSource(trouble)
	}
	switch {
	case source == core.TroubleOfOtherDatabase:
		return StateOther, "correct the database in its file; or, to move the job to this database, start the process once as " + s.of.Command("run --adopt-database")
	case source == core.TroubleOfDroppedTables:
		return StateDatabase, s.suggestForDroppedTables("run " + s.of.Command("migrate"))
	case source == core.TroubleOfRemadeTables:
		return StateOther, s.suggestForDroppedTables("start a process once as " + s.of.Command("run --adopt-database"))
	case source != core.TroubleOfRedis:
		return StateDatabase, ""
	case script.Denied(trouble):
		return StateRedis, grantRedisRights
	}
	return StateRedis, ""
}

func (s *Flush) suggestForDroppedTables(goOn string) string {
	do := "keep your migration tool away from the tables lockkeeper_*, and restore them from a backup; or "
	if s.Parked > 0 && s.Polls {
		do += fmt.Sprintf("save what %s still shows of %d parked %s, and ", s.of.Command("parked ls"), s.Parked, s.ParkedNoun())
	}
	return do + goOn
}

// Released workers report their trouble without its source. These are their words, whatever the errors say today.
const (
	releasedOtherDatabase = "flush: this is another database than the one that the job was flushed into"
	releasedRedis         = ": Redis: "
	releasedPause         = "flush: the job is paused"
)

// guessTroubleSource returns the source of the trouble of a released worker.
func guessTroubleSource(trouble string) string {
	switch {
	case strings.Contains(trouble, releasedOtherDatabase):
		return core.TroubleOfOtherDatabase
	case strings.Contains(trouble, releasedRedis):
		return core.TroubleOfRedis
	}
	return core.TroubleOfDatabase
}
