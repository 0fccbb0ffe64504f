package monitor

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// This file has all that people are told about a halt after a loss: what was lost, and the choices that apply to the job.
// No command appears twice, and the first one never discards what the application has written since the loss.

// SummarizeHalt says in one line why a job has halted. job names it.
func SummarizeHalt(reason flushstate.Reason, job string, gap *flush.Gap) string {
	switch {
	case reason == flushstate.RedisEmptied:
		return "Redis has lost its data, and " + job + " changes no row until you decide"
	case reason == flushstate.RedisGoneBack:
		return "Redis has gone back in time, and " + job + " changes no row until you decide"
	case gap == nil:
		return "Redis or the database has gone back in time, and " + job + " takes nothing until you decide"
	case gap.Older == flushstate.OlderDatabase:
		return "the database has gone back in time, and " + job + " takes nothing until you decide"
	}
	return "Redis has gone back in time, and " + job + " takes nothing until you decide"
}

// ListChoices returns the ways to end a halt, also one that no worker has noticed yet. It is for commands that refuse their work.
func ListChoices(reason flushstate.Reason, s flush.Status, command CommandFunc) []Choice {
	h := halt{command: command, mappings: s.Mappings, emptied: s.Emptied, restored: s.Restored, gap: s.Gap, now: time.Now()}
	return h.listChoices(reason)
}

func (s *Flush) describeHalt(reason flushstate.Reason) *State {
	h := halt{command: s.of.Command, mappings: s.mappings, emptied: s.Emptied, restored: s.Restored, gap: s.Gap, now: s.At}
	d := Decision{Summary: SummarizeHalt(reason, "the job", s.Gap), Details: h.listDetails(reason), Choices: h.listChoices(reason)}
	if reason == flushstate.Restored && s.Emptied != nil {
		return &State{Name: StateRestored, Text: d.Summary, IsImplied: true}
	}
	state := &State{Name: StateEmptied, Text: d.Summary + ". " + strings.TrimSuffix(strings.Join(d.Details, " "), "."), Do: "for the ways on: " + s.of.Command("status")}
	if reason == flushstate.Restored {
		state.Name = StateRestored
	}
	return state.withDecision(d)
}

// A halt has the facts on which the choices depend.
type halt struct {
	command  CommandFunc // returns the whole command line for a subcommand of flush
	mappings flush.MappingCounts
	emptied  *flush.Emptied // nil unless a worker has noticed that Redis has lost data
	restored time.Time      // zero unless the mappings with take have halted
	gap      *flush.Gap
	now      time.Time
}

// mayTake reports whether the job has mappings with take, or is not known to have none.
func mayTake(m flush.MappingCounts) bool { return m.All == 0 || m.Taking > 0 }

// lacksKeys reports whether the rows of some mapping need keys that no load has filled in.
func (h halt) lacksKeys() bool { return h.mappings.All == 0 || h.countLoaded() < h.mappings.NeedLoad }

// canLoad reports whether a load would fill in some of the missing keys.
func (h halt) canLoad() bool {
	return h.mappings.All == 0 || h.countLoaded() < h.mappings.NeedLoad-h.mappings.Unloadable
}

func (h halt) countLoaded() int {
	if h.emptied == nil {
		return 0
	}
	return len(h.emptied.Loaded)
}

func (h halt) listDetails(reason flushstate.Reason) []string {
	if reason == flushstate.Restored {
		return []string{
			describeGap(h.gap),
			"A worker noticed it at " + h.restored.Format(time.RFC3339) + ". New entries wait in Redis.",
			"To accept duplicate or lost entries automatically instead of halting, set accept_restored: true in the config file.",
		}
	}
	details := []string{"The changes that were not flushed are gone."}
	if reason == flushstate.RedisGoneBack {
		details[0] = "It has probably started from a snapshot, and lacks " + h.describeLostWrites() + ", which the rows have."
	}
	details[0] += " A worker noticed it at " + h.emptied.Since.Format(time.RFC3339) + "."
	if !h.restored.IsZero() {
		details = append(details, "The take mappings are affected too: resuming "+describeCostOfGap(h.gap)+".")
	}
	if h.countLoaded() > 0 {
		details = append(details, "These mappings are loaded so far: "+strings.Join(h.emptied.Loaded, ", ")+".")
	}
	if reason == flushstate.RedisEmptied && h.canLoad() && mayTake(h.mappings) {
		details = append(details, "After a load, entries to take may still keep the job halted. The load then names one last step, which discards nothing.")
	}
	if n := h.mappings.Unloadable; n > 0 {
		details = append(details, fmt.Sprintf("A load can't restore the keys of %s, because they do not follow from the rows.", text.Count(n, "mapping", "mappings")))
	}
	return details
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
		return "It is not known by how much."
	case gap.Older == flushstate.OlderDatabase:
		return "It lacks " + describeEntries(gap) + " that Redis no longer has."
	}
	return "It may again have " + describeEntries(gap) + " that the database has already."
}

func describeEntries(gap *flush.Gap) string {
	entries := "up to " + text.Count(int(gap.Entries), "taken entry", "taken entries")
	if within := describeTime("at most", text.FromSeconds(gap.Seconds)); within != "" {
		entries += " (from " + within + ")"
	}
	return entries
}

func describeCostOfGap(gap *flush.Gap) string {
	switch {
	case gap == nil:
		return "writes some taken entries a second time, or leaves them lost"
	case gap.Older == flushstate.OlderDatabase:
		return "leaves " + describeEntries(gap) + " lost"
	}
	return "writes " + describeEntries(gap) + " a second time"
}

func (h halt) describeLostWrites() string {
	if h.emptied == nil || h.emptied.LostSeconds <= 0 {
		return "the writes since its snapshot"
	}
	return "the writes of " + describeTime("up to", text.FromSeconds(h.emptied.LostSeconds))
}

func (h halt) describeNewWrites() string {
	since := ""
	switch {
	case h.emptied != nil && !h.emptied.LostAt.IsZero():
		since = describeTime("about", h.now.Sub(h.emptied.LostAt))
	case h.emptied != nil:
		since = describeTime("at least", h.now.Sub(h.emptied.Since))
	case !h.restored.IsZero():
		since = describeTime("at least", h.now.Sub(h.restored))
	}
	if since != "" {
		since = " (" + since + ")"
	}
	return "what the application has written since the loss" + since
}

func (h halt) listChoices(reason flushstate.Reason) []Choice {
	switch {
	case reason == flushstate.RedisEmptied && !h.lacksKeys():
		return []Choice{h.chooseWithoutLoad()}
	case reason == flushstate.RedisEmptied:
		return h.listChoicesAfterEmptied()
	case reason == flushstate.RedisGoneBack && h.lacksKeys():
		return h.listChoicesAfterRollback()
	}
	return h.listChoicesAfterRestore()
}

// ChooseEntries returns the way to end the halt after an emptied Redis, if only the entries to take are left.
func ChooseEntries(command CommandFunc) Choice {
	return Choice{
		"If Redis has started empty, go on with the entries that it has now.",
		"This discards nothing. But if Redis has started from a snapshot from before the job's first run, the entries of that snapshot count twice.",
		command("resume --accept-empty"),
	}
}

func (h halt) chooseWithoutLoad() Choice {
	if mayTake(h.mappings) {
		return ChooseEntries(h.command)
	}
	return Choice{"No row of this job needs its key back, so go on as soon as Redis is well.", "This discards nothing.", h.command("resume --accept-empty")}
}

const changesNothing = "This changes nothing."

func (h halt) listChoicesAfterEmptied() []Choice {
	withoutLoad := Choice{
		"If you have refilled Redis, or the application refills missing keys from the rows, go on without a load.",
		"Any other key then replaces its row as soon as the application writes it, which discards the row's values.",
		h.command("resume --accept-empty"),
	}
	if !h.canLoad() {
		return []Choice{withoutLoad}
	}
	return []Choice{
		{"If you do not know which keys the application has written since, look first.", changesNothing, h.command("load --dry-run")},
		{
			"If the application counts in its keys, or writes only some of their fields, fill Redis from the rows.",
			"In keys that have rows, this discards " + h.describeNewWrites() + ".",
			h.command("load --prefer database"),
		},
		{
			"If the application always writes whole values, fill in only the missing keys.",
			"This discards the rows' values of the other keys: a counter that began again at 1 replaces its total.",
			h.command("load --prefer redis"),
		},
		withoutLoad,
	}
}

func (h halt) listChoicesAfterRollback() []Choice {
	var twice, nextHalt string
	resume := "resume --accept-empty"
	switch {
	case !h.restored.IsZero():
		resume += " --accept-restored"
		twice = ", and " + describeCostOfGap(h.gap)
		nextHalt = " The job then stays " + StateRestored + " until you accept that it " + describeCostOfGap(h.gap) + "."
	case mayTake(h.mappings):
		nextHalt = " If Redis has written entries again, the job then halts with " + StateRestored + "."
	}
	keepKeys := Choice{
		"If the application has written more since the loss than Redis lacks, keep the keys.",
		"This discards " + h.describeLostWrites() + " from the rows" + twice + ".",
		h.command(resume),
	}
	if !h.canLoad() {
		keepKeys.When = "If you have corrected the keys yourself, or can do without the lost writes, keep the keys."
		return []Choice{keepKeys}
	}
	return []Choice{
		{"If you do not know which side has more to lose, look first.", changesNothing, h.command("load --dry-run --prefer database")},
		keepKeys,
		{
			"If Redis lacks more than the application has written since, keep the rows.",
			"In keys that have rows, this discards " + h.describeNewWrites() + "." + nextHalt,
			h.command("load --prefer database"),
		},
	}
}

func (h halt) listChoicesAfterRestore() []Choice {
	server, cost := "the server that has gone back", "what was written to that server since"
	switch {
	case h.gap == nil: // it is unknown which server that is
	case h.gap.Older == flushstate.OlderDatabase:
		server, cost = "the database", "what others have written to the database since"
	default:
		server, cost = "Redis", h.describeNewWrites()
	}
	return []Choice{
		{"If you have no newer copy of " + server + ", go on, but only after a running restore has ended.", "This " + describeCostOfGap(h.gap) + ".", h.command("resume --accept-restored")},
		{"If you have a newer copy, restore that. The halt then ends automatically.", "This discards " + cost + ".", ""},
	}
}
