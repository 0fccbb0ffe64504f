package monitor

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// Trouble is the error that a process of a flush reports, and its source says where it comes from, such as Redis or the
// database. This file turns it into a State for the status: a name, what has happened, and what to do. Where an
// operator has to decide, each Choice says when to take it, what it costs, and its command.

// describeTrouble returns the state for the error that a process reports. what describes it in full.
func (s *Flush) describeTrouble(p *FlushProcess, what string) *State {
	name, do := s.classifyTrouble(p.Trouble, p.troubleSource)
	state := newState(name, what, do)
	d := Decision{Details: []string{fmt.Sprintf("%s says: %s", p.Label, strings.TrimPrefix(text.Line(p.Trouble), "flush: "))}}
	switch cmp.Or(p.troubleSource, guessTroubleSource(p.Trouble)) {
	case flushstate.TroubleOfOtherDatabase:
		d.Summary, d.Choices = "a worker's database is not the job's, and nothing is written until you decide", s.listChoicesOfDatabase()
	case flushstate.TroubleOfDroppedTables:
		d.Summary, d.Choices = "Lockkeeper's own tables were dropped, and nothing is written until they are back", s.listChoicesOfTables(remakeTables)
	case flushstate.TroubleOfRemadeTables:
		d.Summary, d.Choices = "Lockkeeper's own tables were made anew, and nothing is written until you decide", s.listChoicesOfTables("run --adopt-database")
	default:
		return state
	}
	return state.withDecision(d)
}

// remakeTables does in one step what would otherwise be two halts: new tables look like another database.
const remakeTables = "run --migrate --adopt-database"

func (s *Flush) listChoicesOfDatabase() []Choice {
	return []Choice{
		{"If the URL is a mistake, correct it, and start the worker again.", changesWait, s.of.Command("run")},
		{
			"If you have moved or restored the job's database there, start one worker with this flag, once.",
			"This discards what only the former database has." + s.announceRestored("If this one lacks taken entries"),
			s.of.Command("run --adopt-database"),
		},
	}
}

func (s *Flush) listChoicesOfTables(goOn string) []Choice {
	cost := "This discards what the tables had."
	if s.Parked > 0 && mayTake(s.mappings) {
		cost = fmt.Sprintf("This discards %d parked %s, so first save what parked show still has of them.", s.Parked, s.ParkedNoun())
	}
	return []Choice{
		{"If a restore is running, wait for its end. Otherwise restore the tables lockkeeper_* from a backup, and keep your migration tool away from them. The job then goes on by itself.", changesWait, ""},
		{"If no restore is running and you have no backup, go on with new tables: start one worker like this, once.", cost + s.announceRestored("If the job has taken entries"), s.of.Command(goOn)},
	}
}

// announceRestored returns a sentence about the halt that follows the move to an older database, if the job may take.
func (s *Flush) announceRestored(condition string) string {
	if !mayTake(s.mappings) {
		return ""
	}
	return " " + condition + ", the job then halts with " + StateRestored + ", which resume --accept-restored ends."
}

// classifyTrouble returns the state for the error that a process reports, and the remedy.
func (s *Flush) classifyTrouble(trouble, source string) (name, do string) {
	if source == "" {
		source = guessTroubleSource(trouble)
	}
	switch {
	case source == flushstate.TroubleOfOtherDatabase:
		move := "to move the job to this database"
		if mayTake(s.mappings) {
			move += " (" + StateRestored + " follows if it lacks taken entries)"
		}
		return StateOther, "correct the database in its file; or, " + move + ", start the process once as " + s.of.Command("run --adopt-database")
	case source == flushstate.TroubleOfDroppedTables:
		return StateDatabase, s.suggestForDroppedTables("start a process once as " + s.of.Command(remakeTables))
	case source == flushstate.TroubleOfRemadeTables:
		return StateOther, s.suggestForDroppedTables("start a process once as " + s.of.Command("run --adopt-database"))
	case source != flushstate.TroubleOfRedis:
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

// Workers of earlier releases report their trouble without its source. These are their words, whatever the errors say today.
const (
	releasedOtherDatabase = "flush: this is another database than the one that the job was flushed into"
	releasedRedis         = ": Redis: "
)

// guessTroubleSource returns the source of the trouble of such a worker.
func guessTroubleSource(trouble string) string {
	switch {
	case strings.Contains(trouble, releasedOtherDatabase):
		return flushstate.TroubleOfOtherDatabase
	case strings.Contains(trouble, releasedRedis):
		return flushstate.TroubleOfRedis
	}
	return flushstate.TroubleOfDatabase
}
