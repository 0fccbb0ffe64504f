package monitor

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// This file has all that people are told about a halt: what was lost, and each way on with what it discards. The first
// way never discards what the application has written since the loss.

// ExplainHalt says why a job has halted, and lists the ways on. It is for commands that refuse their work.
func ExplainHalt(reason core.Reason, job string, command func(verb string) string, takes Takes) string {
	what := map[core.Reason]string{
		core.RedisEmptied:  "Redis has lost the data of %s, and the job changes no row until you decide",
		core.RedisGoneBack: "Redis has gone back in time, and %s changes no row until you decide",
		core.Restored:      "Redis or the database has gone back in time, and %s takes nothing until you decide",
	}[reason]
	return WithWays(fmt.Sprintf(what, job), haltAdvice{command: command, takes: takes}.listWays(reason)...)
}

// WithWays returns a message with each way on in a line of its own.
func WithWays(message string, ways ...string) string {
	message += ":"
	for _, way := range ways {
		message += "\n  - " + text.Line(way)
	}
	return message
}

func (s *Flush) describeHalt(reason core.Reason) *State {
	advice := haltAdvice{command: s.of.Command, takes: s.of.Takes, gap: s.Gap, hasGap: !s.Restored.IsZero()}
	state := &State{Name: StateEmptied, Do: "for the ways on: " + s.of.Command("status")}
	switch reason {
	case core.RedisEmptied:
		advice.written = describeTime("at least", s.At.Sub(s.Emptied.Since))
		state.Text = fmt.Sprintf("Redis has lost the job's data, with the changes that were not flushed (noticed at %s)", s.Emptied.Since.Format(time.RFC3339))
	case core.RedisGoneBack:
		advice.lost = describeTime("up to", text.FromSeconds(s.Emptied.LostSeconds))
		advice.written = describeTime("at least", s.At.Sub(s.Emptied.Since))
		if !s.Emptied.LostAt.IsZero() {
			advice.written = describeTime("about", s.At.Sub(s.Emptied.LostAt))
		}
		state.Text = fmt.Sprintf("Redis has gone back in time, as after a start from a snapshot (noticed at %s); it lacks %s, which the rows have",
			s.Emptied.Since.Format(time.RFC3339), advice.describeLostWrites())
	default:
		state.Name = StateRestored
		advice.written = describeTime("at least", s.At.Sub(s.Restored))
		state.Text = fmt.Sprintf("%s (noticed at %s)", describeGap(s.Gap), s.Restored.Format(time.RFC3339))
	}
	if advice.written != "" {
		state.Text += "; the application has had " + advice.written + " to write since"
	}
	if reason == core.Restored {
		state.Text += "; the job writes no counters or queues until you decide"
	} else {
		state.Text += "; the job changes no row until you decide"
	}
	if reason == core.RedisEmptied && len(s.Emptied.Loaded) > 0 {
		state.Text += "; loaded so far: " + strings.Join(s.Emptied.Loaded, ", ")
	}
	if reason == core.Restored && s.Emptied != nil {
		state.Do = "" // the ways of the whole job's halt cover this one
		return state
	}
	state.Ways = advice.listWays(reason)
	return state
}

// describeTime returns "" for a time that is unknown.
func describeTime(bound string, d time.Duration) string {
	if d <= 0 {
		return ""
	}
	return bound + " " + text.Duration(max(time.Second, d.Round(time.Second)))
}

func describeGap(gap *flush.Gap) string {
	switch {
	case gap == nil:
		return "Redis or the database has gone back in time, by an unknown time"
	case gap.Older == core.OlderDatabase:
		return "the database has gone back in time, and lacks " + describeEntries(gap) + " that Redis no longer has"
	}
	return "Redis has gone back in time, and may again have " + describeEntries(gap) + " that the database has already"
}

func describeEntries(gap *flush.Gap) string {
	entries := "up to " + text.Count(int(gap.Entries), "taken entry", "taken entries")
	if within := describeTime("at most", text.FromSeconds(gap.Seconds)); within != "" {
		entries += " (from " + within + ")"
	}
	return entries
}

// Takes says which mappings of a job have take.
type Takes int

// A reader without a file has to assume that some mappings do.
const (
	SomeTake Takes = iota
	NoneTakes
	AllTake
)

// A haltAdvice has what the ways on depend on. Its texts are "" if they are unknown.
type haltAdvice struct {
	command func(verb string) string
	takes   Takes
	lost    string // for how long Redis has lost its writes
	written string // for how long the application has written since
	hasGap  bool   // the mappings with take have halted too
	gap     *flush.Gap
}

func (a haltAdvice) listWays(reason core.Reason) []string {
	switch reason {
	case core.RedisEmptied:
		return a.listWaysAfterEmptied()
	case core.RedisGoneBack:
		return a.listWaysAfterRollback()
	}
	return a.listWaysAfterRestore()
}

func (a haltAdvice) describeLostWrites() string {
	if a.lost == "" {
		return "the writes since its snapshot"
	}
	return "the writes of " + a.lost
}

func (a haltAdvice) describeNewWrites() string {
	if a.written == "" {
		return "what the application has written since the loss"
	}
	return "what the application has written since the loss (" + a.written + ")"
}

// WayWithEntries says how to end the halt after an emptied Redis for mappings with take.
func WayWithEntries(command func(verb string) string) string {
	return "go on with the entries that Redis has, which discards nothing (if Redis has started from a snapshot of the time before " +
		"the job's first run, the entries of that snapshot count twice): " + command("resume --accept-empty")
}

func (a haltAdvice) listWaysAfterEmptied() []string {
	if a.takes == AllTake {
		return []string{WayWithEntries(a.command)}
	}
	ways := []string{
		"first count the keys that the application has written since the loss, which changes nothing: " + a.command("load --dry-run"),
		"fill Redis from the rows, which discards " + a.describeNewWrites() + " to keys that have rows: " + a.command("load --prefer database"),
		"fill only the missing keys, which discards the rows' values of the other keys, such as the total of a counter that began again at 1: " +
			a.command("load --prefer redis"),
		"fill nothing, which discards the values of each row as soon as the application writes its key: " + a.command("resume --accept-empty"),
	}
	if a.takes == SomeTake {
		ways = append(ways, "only after a complete load, if the job stays halted because mappings with take have entries: "+WayWithEntries(a.command))
	}
	return ways
}

func (a haltAdvice) listWaysAfterRollback() []string {
	var twice, secondStep string
	switch {
	case a.hasGap:
		twice = ", and " + describeCostOfGap(a.gap)
		secondStep = " and then " + a.command("resume --accept-restored")
	case a.takes != NoneTakes:
		secondStep = " and then, if the state is " + StateRestored + ", " + a.command("resume --accept-restored")
	}
	return []string{
		"first see which side has more to lose, since the times do not say how much was written; this changes nothing: " +
			a.command("load --prefer database --dry-run"),
		"keep the keys, which discards " + a.describeLostWrites() + " from the rows" + twice + ": " + a.command("resume --accept-empty"),
		"keep the rows, which discards " + a.describeNewWrites() + " to keys that have rows" + twice + ": " + a.command("load --prefer database") + secondStep,
	}
}

func describeCostOfGap(gap *flush.Gap) string {
	switch {
	case gap == nil:
		return "accepts that some taken entries are written twice or stay lost"
	case gap.Older == core.OlderDatabase:
		return "leaves " + describeEntries(gap) + " lost"
	}
	return "writes " + describeEntries(gap) + " a second time"
}

func (a haltAdvice) listWaysAfterRestore() []string {
	goOn := "go on, which " + describeCostOfGap(a.gap) + ", and parks those that were on their way for you to check: " + a.command("resume --accept-restored")
	server, cost := "the server that has gone back", "what the application has written to that server since"
	switch {
	case a.gap == nil:
	case a.gap.Older == core.OlderDatabase:
		server, cost = "the database", "what others have written to the database since; the new entries wait in Redis"
	default:
		server, cost = "Redis", a.describeNewWrites()
	}
	return []string{goOn, "if you have a newer copy of " + server + ", restore that, and the job goes on by itself; this discards " + cost}
}
