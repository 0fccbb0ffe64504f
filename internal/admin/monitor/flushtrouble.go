package monitor

import (
	"errors"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A worker reports its current error as Trouble, along with a source such as Redis or the database. This file converts
// that error to a State with a description and a suggested fix, and adds recovery options where an operator must
// decide.

// describeTrouble returns the state for a worker's error. what is the full description.
func (s *Flush) describeTrouble(p *FlushProcess, what string) *State {
	name, do := s.classifyTrouble(p.Trouble, p.report.TroubleSource)
	state := &State{Name: name, Text: what, Do: do, Trouble: p.Trouble}
	d := Decision{Details: []string{fmt.Sprintf("%s reports: %s", p.Label, strings.TrimPrefix(text.Line(p.Trouble), "flush: "))}}
	switch p.report.TroubleSource {
	case flushstate.TroubleOfOtherDatabase:
		d.Summary, d.Choices = "a worker is connected to a different database, so the job is halted", s.listChoicesOfDatabase(p.report.PreviousDatabase)
	case flushstate.TroubleOfDroppedTables:
		d.Summary, d.Choices = "Lockkeeper's own tables were dropped, so the job can't write", s.listChoicesOfTables(recreateTables)
	case flushstate.TroubleOfRemadeTables:
		d.Summary, d.Choices = "Lockkeeper's own tables were recreated, so the job is halted", s.listChoicesOfTables("run --adopt-database")
	default:
		return state
	}

	return state.withDecision(d)
}

// recreateTables also adopts the database, because new tables look like a different database and would cause a second
// halt.
const recreateTables = "run --migrate --adopt-database"

// DescribeRefusal explains flush.ErrOtherDatabase to someone who has the config file, and may therefore see addresses.
func DescribeRefusal(err error) string {
	var other *flushstate.OtherDatabaseError
	if !errors.As(err, &other) {
		return text.Line(strings.TrimPrefix(err.Error(), "flush: "))
	}

	what := "the job is bound to another database"
	if other.Previous != "" {
		what += " (" + text.Line(other.Previous) + ")"
	}

	if other.IsCopy {
		what += ", and this one appears to be a copy of it"
	}

	return what
}

// ListChoicesOfRefusal returns the recovery options for flush.ErrOtherDatabase, before any worker has reported it.
func (s *Flush) ListChoicesOfRefusal(err error) []Choice {
	if other, ok := errors.AsType[*flushstate.OtherDatabaseError](err); ok {
		return s.listChoicesOfDatabase(other.PossibleTrial())
	}

	return s.listChoicesOfTables("run --adopt-database") // they were recreated
}

// listChoicesOfDatabase returns the recovery options for a worker with another database. For trial, see
// flushstate.OtherDatabaseError.PossibleTrial.
func (s *Flush) listChoicesOfDatabase(trial string) []Choice {
	choices := []Choice{
		{
			When:    "If the database URL is wrong, fix it and restart the worker.",
			Cost:    changesWait,
			Command: s.origin.Command("run"),
		},
		{
			When:    "If you moved or restored the job's database there, or the previous URL was a mistake, adopt it. Use this " + s.origin.fileOrGo("flag", "setting") + " only once, on one worker.",
			Cost:    "This discards any data that exists only in the previous database." + s.announceRestored("If the new one is missing consumed entries"),
			Command: s.origin.Command("run --adopt-database"),
		},
	}
	if trial == "" || s.Active != nil { // a worker may have been elected since the report
		return choices
	}

	return append(choices, Choice{When: flushstate.TrialCondition(trial), Cost: flushstate.TrialCost, Command: s.origin.Command("forget")})
}

func (s *Flush) listChoicesOfTables(fallback string) []Choice {
	cost := "This discards the previous contents of those tables."
	if s.Parked > 0 && mayTake(s.mappings) {
		cost = fmt.Sprintf("This discards %d parked %s, so first save whatever parked show can still display.", s.Parked, s.ParkedNoun())
	}

	restoreCost := changesWait
	if mayTake(s.mappings) {
		restoreCost = "This discards entries parked since the backup, so first save whatever parked show can still display. " +
			"Entries that you have retried since the backup are parked again: drop them, or they are written twice."
	}

	return []Choice{
		{
			When: "If a restore is in progress, let it finish. Otherwise, restore the lockkeeper_* tables from a backup and exclude them from schema migrations. The worker needs no restart.",
			Cost: restoreCost + s.announceRestored("If entries were consumed since the backup"),
		},
		{
			When:    "If no restore is in progress and you have no backup, continue with new tables. Use this " + s.origin.fileOrGo("command", "setting") + " only once, for one worker.",
			Cost:    cost + s.announceRestored("If any entries were consumed"),
			Command: s.origin.Command(fallback),
		},
	}
}

// announceRestored warns that moving to an older database will halt the job. It returns "" if the job is known to have
// no take mappings.
func (s *Flush) announceRestored(condition string) string {
	if !mayTake(s.mappings) {
		return ""
	}

	return " " + condition + ", the job then halts with " + StateRestored + " until you run resume --accept-restored."
}

// classifyTrouble returns the state name and suggested fix for a worker's error.
func (s *Flush) classifyTrouble(trouble, source string) (name string, do Fix) {
	switch {
	case source == flushstate.TroubleOfOtherDatabase:
		move := "to move the job to this database"
		if mayTake(s.mappings) {
			move += " (it halts with " + StateRestored + " if consumed entries are missing)"
		}

		correct := "correct the database URL in the worker's " + s.origin.fileOrGo("config file", "settings")
		return StateOther, s.origin.suggest(correct+" or, "+move+", start the worker once with", "run --adopt-database")
	case source == flushstate.TroubleOfDroppedTables:
		return StateDatabase, s.suggestForDroppedTables(recreateTables)
	case source == flushstate.TroubleOfRemadeTables:
		return StateOther, s.suggestForDroppedTables("run --adopt-database")
	case source != flushstate.TroubleOfRedis:
		return StateDatabase, Fix{}
	case script.Denied(trouble):
		return StateRedis, Fix{Advice: grantRedisPermissions}
	}

	return StateRedis, Fix{}
}

func (s *Flush) suggestForDroppedTables(fallback string) Fix {
	do := "restore the lockkeeper_* tables from a backup and exclude them from schema migrations; without a backup, "
	if s.Parked > 0 && s.Polls {
		do = fmt.Sprintf("save what %s still shows of %d parked %s, then %s", s.origin.Command("parked ls"), s.Parked, s.ParkedNoun(), do)
	}

	return s.origin.suggest(do+"start a worker once with", fallback)
}
