package schedule

import (
	"context"
	"fmt"
	"slices"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// An Output is a chunk of the data that a run wrote to Tick.Output.
type Output struct {
	// Run is the run that wrote the output. Its Outcome is empty while it is in progress. Once Outcome is set,
	// no more output will arrive.
	Run Run

	// Text can contain arbitrary bytes, including control characters. While more output may arrive, it never
	// ends in a partial UTF-8 sequence.
	Text string

	// Offset is the byte offset of Text in the run's output. If it exceeds the requested offset, the bytes in
	// between were not retained. Next is the offset to request in the next call.
	Offset, Next int64

	// Absence explains why Redis has no output at all for the run. It is empty if there is output or the reason
	// is unknown. Redis records the reason only for the job's most recently ended attempt.
	Absence Absence
}

// Output returns what a run wrote to Tick.Output, starting at offset and limited to what Redis retains. The
// run argument is an attempt ID. If it is empty, Output uses the attempt in progress, or else the latest
// one.
//
// To tail a run, keep calling Output with the previous result's Run.ID and Next until Run.Outcome is set.
//
// The error matches [ErrNoRun] if the job has never run, or the run is not in its history.
func (s *Scheduler) Output(ctx context.Context, job, run string, offset int64) (Output, error) {
	r, err := s.findJob(job)
	switch {
	case err != nil:
		return Output{}, err
	case offset < 0:
		return Output{}, fmt.Errorf("schedule: offset %d: must not be negative", offset)
	}

	found, err := r.findRun(ctx, run) // read first, because a scheduler uploads all output before recording the outcome
	if err != nil {
		return Output{}, err
	}

	from, text, err := s.store.ReadOutput(ctx, job, found.ID, offset)
	if err != nil {
		return Output{}, err
	}

	out := cutOutput(*runOf(job, &found), from, text, offset)
	if offset == 0 && text == "" {
		now, err := r.inspect(ctx, 1, 0)
		if err != nil {
			return Output{}, err
		}

		out.Absence = Absence(now.AbsenceOf(found.ID))
		if found.Outcome == "" && out.Absence == OutputGone { // it has ended since
			out.Absence = ""
		}
	}

	return out, nil
}

// cutOutput returns the requested part of text, which starts at byte offset from.
func cutOutput(run Run, from int64, text string, offset int64) Output {
	end := from + int64(len(text))
	if offset >= end {
		return Output{Run: run, Offset: offset, Next: offset}
	}

	start := max(offset, from, end-MaxOutput)
	text = text[start-from:]
	for i := 1; start > offset && i < utf8.UTFMax && text != "" && !utf8.RuneStart(text[0]); i++ {
		start++
		text = text[1:]
	}

	for i := len(text) - 1; run.Outcome == "" && i >= max(0, len(text)-utf8.UTFMax); i-- {
		if utf8.RuneStart(text[i]) {
			if !utf8.FullRuneInString(text[i:]) {
				text = text[:i]
			}

			break
		}
	}

	return Output{Run: run, Text: text, Offset: start, Next: start + int64(len(text))}
}

// DeleteOutput deletes the output of a job's runs from Redis. Error messages in the history are kept.
func (s *Scheduler) DeleteOutput(ctx context.Context, job string) error {
	if _, err := s.findJob(job); err != nil {
		return err
	}

	return s.store.DeleteOutput(ctx, job)
}

// findRun returns the attempt with the given ID, or the latest if id is empty. Its outcome is Lost if its scheduler
// crashed.
func (r *runner) findRun(ctx context.Context, id string) (jobstore.Run, error) {
	for _, n := range []int{2, historyPageSize} { // most callers want one of the latest
		found, err := r.inspect(ctx, n, 0)
		if err != nil {
			return jobstore.Run{}, err
		}

		runs := found.Runs
		if run := found.Running; run != nil {
			if !found.Holder.Owns(run) {
				run.Outcome = string(Lost)
			}

			runs = slices.Insert(runs, 0, *run)
		}

		if id == "" && len(runs) > 1 && runs[0].Attempt == runs[1].Attempt {
			runs = runs[1:] // the first entry isn't an attempt: it records a stop during a retry delay
		}

		if i := slices.IndexFunc(runs, func(run jobstore.Run) bool { return id == "" || run.ID == id }); i >= 0 {
			return runs[i], nil
		}

		if len(found.Runs) < n {
			break
		}
	}

	if id == "" {
		return jobstore.Run{}, fmt.Errorf("%w: %q has not run yet", ErrNoRun, r.Name)
	}

	return jobstore.Run{}, fmt.Errorf("%w: %q is not among the latest runs of %q", ErrNoRun, id, r.Name)
}
