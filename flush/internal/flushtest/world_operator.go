package flushtest

import (
	"reflect"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
)

// These methods do what an operator does with the commands of lockkeeper flush. A parked key or entry is one that the job
// could not write, and has set aside with the reason.

// Resume ends the pause of a mapping, or with "" that of the job.
func (w *Env) Resume(table string) {
	w.T.Helper()
	if err := w.NewEngine(w.Conn, nil).Resume(w.T.Context(), table); err != nil {
		w.T.Fatal(err)
	}
}

// AcceptEmpty lets the job go on after Redis has lost its data.
func (w *Env) AcceptEmpty() {
	w.T.Helper()
	if err := w.NewEngine(w.Conn, nil).AcceptEmpty(w.T.Context()); err != nil {
		w.T.Fatal(err)
	}
}

// RetryParked asks for another attempt at parked keys, and checks that the job has accepted all.
func (w *Env) RetryParked(list ...flush.Parked) {
	w.T.Helper()
	n, err := w.NewEngine(w.Conn, nil).RetryParked(w.T.Context(), list...)
	if err != nil {
		w.T.Fatal(err)
	}
	if n != len(list) {
		w.T.Fatalf("retried %d of %d", n, len(list))
	}
}

// RetryEntries asks for another attempt at each of [World.ParkedEntries].
func (w *Env) RetryEntries() {
	w.T.Helper()
	for _, p := range w.ParkedEntries() {
		_, err := w.NewEngine(w.Conn, nil).RetryParked(w.T.Context(), p)
		w.RequireNoError(err)
	}
}

// WaitForScans waits until each mapping has been scanned again.
func (w *Env) WaitForScans() {
	w.T.Helper()
	w.RequireNoError(w.NewEngine(w.Conn, nil).AwaitScans(w.T.Context()))
}

// Resync marks all keys of all mappings.
func (w *Env) Resync() flush.Resync {
	w.T.Helper()
	result, err := w.NewEngine(w.Conn, nil).Resync(w.T.Context(), "", nil)
	if err != nil {
		w.T.Fatal(err)
	}
	return result
}

// FirstPlan returns the plan of the first mapping.
func (w *Env) FirstPlan() flush.TablePlan {
	w.T.Helper()
	plan, err := w.NewEngine(w.Conn, nil).Plan(w.T.Context(), w.Sink, flush.PlanOptions{})
	w.RequireNoError(err)
	return plan.Tables[0]
}

// Verify compares the keys with their rows, and returns the results by the names of the mappings.
func (w *Env) Verify(o flush.VerifyOptions) map[string]flush.Verified {
	w.T.Helper()
	list, err := w.NewEngine(w.Conn, nil).Verify(w.T.Context(), w.Sink, o)
	if err != nil {
		w.T.Fatal(err)
	}
	found := make(map[string]flush.Verified)
	for _, v := range list {
		found[v.Table] = v
	}
	return found
}

// AssertNoDifference checks that verify compares all mappings, and finds their rows right.
func (w *Env) AssertNoDifference() {
	w.T.Helper()
	for table, v := range w.Verify(flush.VerifyOptions{}) {
		if v.Differ+v.Orphans+v.Unreadable > 0 || v.Same == 0 {
			w.T.Errorf("verify of %s: %+v", table, v)
		}
	}
}

// Load fills Redis from the tables.
func (w *Env) Load(o flush.LoadOptions) flush.LoadResult {
	w.T.Helper()
	result, err := w.NewEngine(w.Conn, nil).Load(w.T.Context(), w.Sink, o)
	if err != nil {
		w.T.Fatal(err)
	}
	return result
}

// RequireLoad compares the counts of a load of one table, and whether it ends a halt. It returns the differences.
func (w *Env) RequireLoad(o flush.LoadOptions, haltEnds bool, want flush.Loaded) []flush.Difference {
	w.T.Helper()
	result := w.Load(o)
	got := result.Tables[0]
	want.Table = got.Table
	want.Differences = got.Differences
	want.Discarded = got.Discarded
	want.Lower = got.Lower
	want.Higher = got.Higher
	if result.HoldEnded != haltEnds || len(got.Discarded) != min(5, got.Replaced) || !reflect.DeepEqual(got, want) {
		w.T.Fatalf("the load did %+v\nwant %+v, and that the halt ends: %v", result, want, haltEnds)
	}
	return got.Differences
}

// AssertLoadRoundTrip empties Redis, loads it, and checks that flushing all keys changes no row.
func (w *Env) AssertLoadRoundTrip() {
	w.T.Helper()
	before := w.allRows()
	w.Do("FLUSHALL")
	for _, table := range w.Load(flush.LoadOptions{}).Tables {
		if !table.IsComplete() || table.Created == 0 {
			w.T.Errorf("the load did %+v", table)
		}
	}
	if _, err := w.NewEngine(w.Conn, nil).Resync(w.T.Context(), "", nil); err != nil {
		w.T.Fatal(err)
	}
	w.PassUntilIdle(w.NewSession())
	if after := w.allRows(); !slices.Equal(after, before) || len(w.AllParked()) > 0 {
		w.T.Errorf("flushing the loaded keys has parked %+v, or changed the rows:\n%q\nbefore:\n%q", w.AllParked(), after, before)
	}
}

// allRows returns the rows of all tables, without their versions.
func (w *Env) allRows() []string {
	var all []string
	for _, m := range w.Config.Mappings {
		for _, row := range QueryLines(w.T, w.DB, "SELECT * FROM "+m.Table, "|") {
			all = append(all, m.Table+" "+row[:strings.LastIndex(row, "|")])
		}
	}
	slices.Sort(all)
	return all
}
