package flushtest

import (
	"reflect"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// These methods mirror the lockkeeper flush commands. Parked keys and entries are the job's dead-letter queue.

// Resume resumes a paused mapping, or the whole job if table is empty.
func (env *Env) Resume(table string) {
	env.T.Helper()
	require.NoError(env.T, env.NewEngine(env.Conn, nil).Resume(env.T.Context(), table))
}

// AcceptEmpty resumes a job that halted because Redis lost its data.
func (env *Env) AcceptEmpty() {
	env.T.Helper()
	require.NoError(env.T, env.NewEngine(env.Conn, nil).AcceptEmpty(env.T.Context()))
}

// RetryParked retries parked keys, and stops the test unless the job accepts all of them.
func (env *Env) RetryParked(list ...flush.Parked) {
	env.T.Helper()
	n, err := env.NewEngine(env.Conn, nil).RetryParked(env.T.Context(), list...)
	require.NoError(env.T, err)

	if n != len(list) {
		env.T.Fatalf("got %d retried keys, want %d", n, len(list))
	}
}

// RetryEntries asks for another attempt at each of [Env.ParkedEntries].
func (env *Env) RetryEntries() {
	env.T.Helper()
	for _, p := range env.ParkedEntries() {
		_, err := env.NewEngine(env.Conn, nil).RetryParked(env.T.Context(), p)
		env.RequireNoError(err)
	}
}

// WaitForScans waits until each mapping has been scanned again.
func (env *Env) WaitForScans() {
	env.T.Helper()
	env.RequireNoError(env.NewEngine(env.Conn, nil).AwaitScans(env.T.Context()))
}

// Resync marks all keys of all mappings.
func (env *Env) Resync() flush.Resync {
	env.T.Helper()
	result, err := env.NewEngine(env.Conn, nil).Resync(env.T.Context(), "", nil)
	require.NoError(env.T, err)

	return result
}

// FirstPlan returns the plan of the first mapping.
func (env *Env) FirstPlan() flush.TablePlan {
	env.T.Helper()
	plan, err := env.NewEngine(env.Conn, nil).Plan(env.T.Context(), env.Sink, flush.PlanOptions{})
	env.RequireNoError(err)
	return plan.Tables[0]
}

// Verify compares the keys with their rows, and returns the results by the names of the mappings.
func (env *Env) Verify(o flush.VerifyOptions) map[string]flush.Verified {
	env.T.Helper()
	list, err := env.NewEngine(env.Conn, nil).Verify(env.T.Context(), env.Sink, o)
	require.NoError(env.T, err)

	found := make(map[string]flush.Verified)
	for _, v := range list {
		found[v.Table] = v
	}

	return found
}

// AssertNoDifference verifies every mapping and checks that its rows match Redis.
func (env *Env) AssertNoDifference() {
	env.T.Helper()
	for table, v := range env.Verify(flush.VerifyOptions{}) {
		if v.Differ+v.Orphans+v.Unreadable > 0 || v.Same == 0 {
			env.T.Errorf("verify %s: got %+v, want matching rows only, and at least one", table, v)
		}
	}
}

// Load fills Redis from the tables.
func (env *Env) Load(o flush.LoadOptions) flush.LoadResult {
	env.T.Helper()
	result, err := env.NewEngine(env.Conn, nil).Load(env.T.Context(), env.Sink, o)
	require.NoError(env.T, err)

	return result
}

// RequireLoad runs a load, and checks the first table's counts and whether a halt was cleared. It returns the
// differences.
func (env *Env) RequireLoad(o flush.LoadOptions, haltEnds bool, want flush.Loaded) []flush.Difference {
	env.T.Helper()
	result := env.Load(o)
	got := result.Tables[0]
	want.Table = got.Table
	want.Differences = got.Differences
	want.Discarded = got.Discarded
	want.Lower = got.Lower
	want.Higher = got.Higher
	if result.HoldEnded != haltEnds || len(got.Discarded) != min(5, got.Replaced) || !reflect.DeepEqual(got, want) {
		env.T.Fatalf("load: got %+v\nwant %+v, HoldEnded = %v, and up to 5 replaced values in Discarded", result, want, haltEnds)
	}

	return got.Differences
}

// AssertLoadRoundTrip empties Redis, loads it, and checks that flushing all keys changes no row.
func (env *Env) AssertLoadRoundTrip() {
	env.T.Helper()
	before := env.allRows()
	env.Do("FLUSHALL")
	for _, table := range env.Load(flush.LoadOptions{}).Tables {
		if !table.IsComplete() || table.Created == 0 {
			env.T.Errorf("load: got %+v, want a complete load that creates keys", table)
		}
	}

	if _, err := env.NewEngine(env.Conn, nil).Resync(env.T.Context(), "", nil); err != nil {
		env.T.Fatal(err)
	}

	env.PassUntilIdle(env.NewSession())
	if after := env.allRows(); !slices.Equal(after, before) || len(env.AllParked()) > 0 {
		env.T.Errorf("after flushing the loaded keys: got parked keys %+v and rows\n%q\nwant no parked keys and rows\n%q", env.AllParked(), after, before)
	}
}

// allRows returns the rows of all tables, without their versions.
func (env *Env) allRows() []string {
	var all []string
	for _, m := range env.Config.Mappings {
		for _, row := range QueryLines(env.T, env.DB, "SELECT * FROM "+m.Table, "|") {
			all = append(all, m.Table+" "+row[:strings.LastIndex(row, "|")])
		}
	}

	slices.Sort(all)
	return all
}
