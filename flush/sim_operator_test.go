package flush

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file simulates an operator, who runs random commands, and recovers from halts using only what status prints.

type operatorCommand int

const (
	opListParked operatorCommand = iota
	opRetryParked
	opResync
	opScan
	opPauseTable
	opResumeTable
	opPauseAndResumeJob
	opFlushNow
	opStepDown
	opDropParked
	opCount
)

// startOperatorCommand starts a random command, whose requests are interleaved with the workers'.
func (w *world) startOperatorCommand(table string) {
	if w.operator.running {
		return
	}

	// Listing and retrying parked keys can do damage only in combination, so they are drawn more often.
	const extraWeight = 6
	op := operatorCommand(w.rng.IntN(int(opCount) + extraWeight))
	switch {
	case op == opDropParked:
		w.dropParkedKey()
		return
	case op >= opCount || w.profile.retries:
		op %= 2 // opListParked or opRetryParked
	case (op == opPauseTable || op == opResumeTable) && w.events.enabled(): // it would undo the events' pauses
		return
	}

	w.start(w.operator, func(ctx, _ context.Context) error {
		w.runOperatorCommand(ctx, op, table)
		return nil
	})
}

// runOperatorCommand ignores errors, because a fault can fail any command.
func (w *world) runOperatorCommand(ctx context.Context, op operatorCommand, table string) {
	engine := w.operator.engine
	switch op {
	case opListParked:
		var listed []Parked
		_ = engine.EachParked(ctx, func(p Parked) bool {
			listed = append(listed, p)
			return true
		})
		w.listedParked = listed
	case opRetryParked:
		_, _ = engine.RetryParked(ctx, w.listedParked...)
	case opResync:
		_, _ = engine.Resync(ctx, table, nil)
	case opScan:
		_, _ = engine.Scan(ctx, table)
	case opPauseTable:
		_ = engine.Pause(ctx, Pause{Table: table, Reason: "an operator"})
	case opResumeTable:
		_ = engine.Resume(ctx, table)
	case opPauseAndResumeJob:
		_ = engine.Pause(ctx, Pause{Reason: "an operator"})
		_ = engine.Resume(ctx, "")
	case opFlushNow:
		_ = engine.Now(ctx)
	case opStepDown:
		status, _ := engine.Status(ctx)
		_ = engine.StepDown(ctx, status.Epoch)
	}
}

// dropParkedKey drops a key or stream entry that the operator listed earlier, in the mirror workload.
func (w *world) dropParkedKey() {
	if len(w.listedParked) == 0 || w.takes != nil {
		return
	}
	parked := oneOf(w.rng, w.listedParked...)
	if dropped, _ := w.admin.DropParked(context.Background(), parked); dropped == 0 {
		return
	}

	key := w.mirror.byName[parked.Key]
	if _, isDirty := w.redis.Peek(w.keys.Versions).Fields[parked.Key]; parked.Entry == "" && !isDirty {
		key.droppedAt = len(key.states)
	}
	for _, entry := range key.entries {
		entry.wasDropped = entry.wasDropped || entry.id == parked.Entry
	}
}

// retryOrDropParked retries all parked entries, retries one, or drops one, in the take workload.
func (w *world) retryOrDropParked() {
	ctx := context.Background()
	names := slices.Sorted(maps.Keys(w.redis.Peek(w.keys.Parked).Fields))
	if len(names) == 0 {
		return
	}

	all, _ := w.admin.GetParked(ctx, names...)
	switch entry := oneOf(w.rng, all...); {
	case w.oneIn(2):
		w.db.isLenient = true
		_, _ = w.admin.RetryParked(ctx, all...)
	case w.oneIn(2) || !entry.Taken:
		_, _ = w.admin.RetryParked(ctx, entry)
	default:
		id, _ := strconv.ParseInt(entry.Entry, 10, 64)
		w.takes.mayDrop[id] = true
		_, _ = w.admin.DropParked(ctx, entry)
	}
}

// resumeAll ends all pauses except those caused by a config change, which must end by themselves once it is reverted.
func (w *world) resumeAll() {
	status, _ := w.admin.Status(context.Background())
	// If Redis loses the record of a mapping with missing: delete, the mapping counts as new. There is no change to
	// revert, so the operator has to accept the deletes.
	mayLookNew := w.takes != nil && w.takes.removedFields != nil && len(w.events.losses) > 0
	for _, pause := range status.Pauses {
		if pause.Table != missingTable && (!pause.ChangesMeaning || w.events.otherJob != nil || mayLookNew) {
			_ = w.admin.Resume(context.Background(), pause.Table)
		}
	}
}

// PrintStatus returns the state lines of flush status. TestMain sets it, because package monitor imports this one.
var PrintStatus func(s Status) []string

var printedCommand = regexp.MustCompile(`lockkeeper flush ([a-z -]+) -f `)

// recoverFromHalt runs the first resume command that status suggests. It reports whether the job was halted.
func (w *world) recoverFromHalt() bool {
	ctx := context.Background()
	status, _ := w.admin.Status(ctx)
	if status.Emptied == nil && status.Restored.IsZero() {
		return false
	}

	lines := PrintStatus(status)
	commands := w.checkAdvice(lines)
	isResume := func(command string) bool { return strings.HasPrefix(command, "resume ") }
	switch i := slices.IndexFunc(commands, isResume); {
	case i < 0:
		w.failf("%s: no suggested command ends the halt: %q", badAdvice, lines)
	case commands[i] == "resume --accept-empty":
		w.log(noActor, lossAccepted, w.admin.AcceptEmpty(ctx))
	default:
		w.log(noActor, restoreAccepted, w.admin.AcceptRestored(ctx))
	}

	w.recordAcceptance()
	if w.takes != nil && w.takes.wasRestored {
		w.takes.isRestoreAccepted = true
	}
	return true
}

// checkAdvice checks the recovery options that status prints, and returns their commands in order.
//
// The simulation never runs flush load, and assumes its documented effect: --prefer database erases the application's
// writes since the loss. Such an option must carry a warning, and must not come first.
func (w *world) checkAdvice(lines []string) (commands []string) {
	hasNewWrites := slices.ContainsFunc(w.events.losses, func(loss *redisLoss) bool {
		return !loss.isAccepted && w.writeSeq > loss.upTo
	})

	option := "" // the text since the previous command
	for _, line := range lines {
		option += " " + strings.TrimSpace(line)
		for _, match := range printedCommand.FindAllStringSubmatch(line, -1) {
			erasesWrites := hasNewWrites && match[1] == "load --prefer database"
			if erasesWrites && (commands == nil || !strings.Contains(option, "discards the application's writes")) {
				w.failf("%s: this option erases the writes since the loss: %s", badAdvice, option)
			}
			commands = append(commands, match[1])
			option = ""
		}
	}
	return commands
}

// acceptFlush accepts the loss from a FLUSHDB, if there is one, without waiting for the job to halt.
func (w *world) acceptFlush() {
	if w.mirror.hasUnacceptedFlush {
		w.log(noActor, lossAccepted, w.admin.AcceptEmpty(context.Background()))
		w.recordAcceptance()
	}
}

// recordAcceptance records that the operator has accepted all losses so far.
func (w *world) recordAcceptance() {
	for _, loss := range w.events.losses {
		loss.isAccepted = true
	}
	// An acceptance is dated by the Redis clock. If that has jumped back past the latest position, the job halts again.
	w.events.mayHalt = w.now <= w.events.newestPosition.At
	w.mirror.hasUnacceptedFlush = false
	w.saveRedis()
}
