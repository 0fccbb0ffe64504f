package flush

import (
	"context"
	"regexp"
	"slices"
	"strings"
)

// This file has the operator, who comes at any time after a halt, and knows only what the status prints.

// PrintStatus returns the states as flush status prints them. TestMain sets it, because package monitor imports this one.
var PrintStatus func(s Status) []string

// misadvised is the kind of failure in which the advice of the status loses more than the event, and does not say so.
const misadvised = "MISADVISED"

var printedCommand = regexp.MustCompile(`lockkeeper flush ([a-z -]+) -f `)

// followStatus ends a halt with a command that the status prints. It reports whether there was a halt.
func (w *world) followStatus() bool {
	ctx := context.Background()
	status, _ := w.admin.Status(ctx)
	if status.Emptied == nil && status.Restored.IsZero() {
		return false
	}
	lines := PrintStatus(status)
	commands := w.judgeAdvice(lines)
	switch i := slices.IndexFunc(commands, func(command string) bool { return strings.HasPrefix(command, "resume ") }); {
	case i < 0:
		w.fail("%s: no command ends the halt: %q", misadvised, lines)
	case commands[i] == "resume --accept-empty":
		w.note("-", "the operator accepts the loss", w.admin.AcceptEmpty(ctx))
	default:
		w.note("-", "the operator accepts the restore", w.admin.AcceptRestored(ctx))
	}
	w.noteAcceptance()
	if k := w.takes; k != nil && k.wasRestored {
		k.isAccepting = true
	}
	return true
}

// judgeAdvice returns the commands in the order in which they are printed. The simulator has no load, so it judges that
// by its promise: with --prefer database, it erases what the application has written since the loss.
func (w *world) judgeAdvice(lines []string) (commands []string) {
	hasNewWrites := slices.ContainsFunc(w.events.losses, func(l *redisLoss) bool { return !l.isAccepted && w.counter > l.upTo })
	choice := "" // the lines since the last command
	for _, line := range lines {
		choice += " " + strings.TrimSpace(line)
		for _, match := range printedCommand.FindAllStringSubmatch(line, -1) {
			erases := hasNewWrites && match[1] == "load --prefer database"
			if erases && (commands == nil || !strings.Contains(choice, "discards the application's writes")) {
				w.fail("%s: this advice erases the writes since the loss: %s", misadvised, choice)
			}
			commands, choice = append(commands, match[1]), ""
		}
	}
	return commands
}

// noteAcceptance notes that an operator has accepted all losses. An acceptance has only the time of Redis. If that clock
// has gone back behind the last position, the job halts once more.
func (w *world) noteAcceptance() {
	for _, l := range w.events.losses {
		l.isAccepted = true
	}
	w.events.mayHalt, w.emptied = w.now <= w.events.newestPosition.At, false
	w.saveRedis()
}
