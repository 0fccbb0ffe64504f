package flushcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// The limits of the dry run.
const (
	trialEntries = 2000 // same as the sample size
	trialTime    = 10 * time.Second
	trialChanges = 3 // changes previewed per mapping
)

// commentLines formats messages as labeled comments for the end of a mapping.
func commentLines(label string, messages ...string) (lines string) {
	for _, message := range messages {
		lines += "    # " + label + ": " + text.Line(message) + "\n"
	}

	return lines
}

// tryDraft runs the checks of check, migrate and plan without writing anything, and previews some changes on standard
// error. If the file isn't usable, it returns an error along with the warnings found so far.
func tryDraft(ctx context.Context, a *cli.App, conn lockkeeper.Conn, draft string, f initFlags) (warnings []string, err error) {
	file, err := config.Parse([]byte(draft), "draft")
	if err != nil {
		return nil, err
	}

	if f.DB == nil {
		return nil, nil
	}

	sink, err := flush.NewSQL(f.DB, f.Dialect, file.Mappings)
	if err != nil {
		return nil, err
	}

	descriptions, _ := flush.Describe(file.Mappings) // the file is already validated
	for _, d := range descriptions {
		warnings = append(warnings, d.Warnings...)
	}

	if !file.Mappings[0].Create {
		if err := sink.CheckTables(ctx); err != nil {
			return warnings, err
		}

		losses, _ := sink.Losses(ctx) // the tables were just read
		effects, _ := sink.SideEffects(ctx)
		warnings = slices.Concat(warnings, effects, losses)
	}

	cfg := file.Flush()
	cfg.Prefix = a.KeyPrefix()
	cfg.Logger = slog.New(slog.DiscardHandler)
	engine, err := flush.New(conn, sink, cfg)
	if err != nil {
		return warnings, err
	}

	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()

	plan, err := engine.Plan(ctx, sink, flush.PlanOptions{Keys: trialEntries, Changes: trialEntries})
	if err != nil {
		warnings = append(warnings, "the dry run didn't finish, so run flush plan before you start a worker: "+err.Error())
	}

	if plan == nil {
		return warnings, nil
	}

	found, err := checkTrialPlan(plan)
	warnings = append(warnings, found...)
	if err != nil {
		return warnings, err
	}

	return warnings, cli.PrintLines(a.Stderr, trialLines(plan))
}

// trialLines previews some changes, so that a wrong column is easy to spot.
func trialLines(plan *flush.Plan) (lines []string) {
	for i := range plan.Tables {
		switch t := &plan.Tables[i]; {
		case len(t.Changes) > 0:
			lines = append(lines, "Preview of changes to "+text.Line(t.Table)+" (nothing was written):")
			t.Changes = pickChanges(t.Changes)
			lines = append(lines, changeLines(t)...)
		case t.Same > 0:
			lines = append(lines, fmt.Sprintf("Preview: %s is already up to date for %s (nothing was written).", text.Line(t.Table), countEntries(t.Same)))
		}
	}

	return lines
}

// pickChanges returns the first trialChanges changes, plus each later one that touches a column not shown yet.
func pickChanges(all []flush.Change) (picked []flush.Change) {
	isShown := make(map[string]bool)
	for _, change := range all {
		if len(picked) < trialChanges || slices.ContainsFunc(change.Columns, func(c flush.ColumnChange) bool { return !isShown[c.Column] }) {
			picked = append(picked, change)
		}

		for _, c := range change.Columns {
			isShown[c.Column] = true
		}
	}

	return picked
}

// checkTrialPlan returns the warnings of a plan, and an error if a mapping would park most of its entries.
func checkTrialPlan(plan *flush.Plan) (warnings []string, err error) {
	for _, t := range plan.Tables {
		warnings = append(warnings, t.Warnings...)
		if t.Problem != "" && t.DDL == "" {
			warnings = append(warnings, t.Problem)
		}

		if len(t.Staying) > 0 {
			first := t.Staying[0]
			warnings = append(warnings, fmt.Sprintf("%s would be skipped and left in Redis, such as %s: %s", countEntries(t.Stay), quoteEntry(first.Key, first.Entry), first.Reason))
		}

		all := t.Insert + t.Update + t.Same + t.Run + t.Drop + t.Park
		parking := fmt.Sprintf("mapping %s would park %d of %d entries", t.Table, t.Park, all)
		if i := slices.IndexFunc(plan.Parked, func(p flush.Parked) bool { return p.Table == t.Table }); i >= 0 {
			parking += fmt.Sprintf(", such as %s: %s", quoteEntry(plan.Parked[i].Name(), plan.Parked[i].Field), plan.Parked[i].Reason)
		}

		if 2*t.Park > all {
			err = errors.Join(err, errors.New(parking))
		} else if t.Park > 0 {
			warnings = append(warnings, parking)
		}
	}

	return warnings, err
}
