package flushtest

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// These methods check the job's status. A dirty key waits to be written. A parked key could not be written, and is set
// aside with the reason.

// ReadStatus returns the status of the job.
func (env *Env) ReadStatus() flush.Status {
	env.T.Helper()
	s, err := env.NewEngine(env.Conn, nil).Status(env.T.Context())
	require.NoError(env.T, err)

	return s
}

// WaitForStatus waits until the job's status satisfies isReached.
func (env *Env) WaitForStatus(what string, isReached func(s flush.Status) bool) {
	env.T.Helper()
	env.WaitFor(what, func() bool { return isReached(env.ReadStatus()) })
}

// IsFlushed reports whether no keys are dirty.
func IsFlushed(s flush.Status) bool { return s.Dirty == 0 }

// AssertDirtyAndParked checks the number of dirty and parked keys.
func (env *Env) AssertDirtyAndParked(dirty, parked int) {
	env.T.Helper()
	s := env.ReadStatus()
	if s.Dirty != dirty || s.Parked != parked {
		env.T.Errorf("got %d dirty and %d parked keys, want %d and %d", s.Dirty, s.Parked, dirty, parked)
	}

	if versions := env.Do("HLEN", env.Keys().Versions); versions != int64(dirty) {
		env.T.Errorf("got %v versions, want %d (one per dirty key)", versions, dirty)
	}
}

// AssertPauses checks the names of the paused mappings. A star after a name means that the mapping is paused
// because an edit has changed what its keys mean.
func (env *Env) AssertPauses(want ...string) {
	env.T.Helper()
	var names []string
	pauses := env.ReadStatus().Pauses
	for _, p := range pauses {
		if p.ChangesMeaning {
			p.Table += "*"
		}
		names = append(names, p.Table)
	}

	if !slices.Equal(names, want) {
		env.T.Errorf("got pauses %+v, want %q", pauses, want)
	}
}

// AssertLosses checks the kinds of the losses that the status reports.
func (env *Env) AssertLosses(want ...string) {
	env.T.Helper()
	var kinds []string
	for _, loss := range env.ReadStatus().Losses {
		kinds = append(kinds, loss.Kind)
	}

	if !slices.Equal(kinds, want) {
		env.T.Errorf("got losses %q, want %q", kinds, want)
	}
}

// AssertParked checks that a key is parked, with this text in its reason.
func (env *Env) AssertParked(key, want string) {
	env.T.Helper()
	if reason, _ := env.Do("HGET", env.Keys().Parked, key).(string); !strings.Contains(reason, want) {
		env.T.Errorf("parked key %s: got reason %q, want it to contain %q", key, reason, want)
	}
}

// GetParked returns the only parked key with this name.
func (env *Env) GetParked(name string) flush.Parked {
	env.T.Helper()
	list, err := env.NewEngine(env.Conn, nil).GetParked(env.T.Context(), name)
	require.NoError(env.T, err)

	if len(list) != 1 {
		env.T.Fatalf("got %d parked keys named %s, want 1", len(list), name)
	}

	return list[0]
}

// AllParked returns all parked keys, by name.
func (env *Env) AllParked() []flush.Parked {
	env.T.Helper()
	var list []flush.Parked
	err := env.NewEngine(env.Conn, nil).EachParked(env.T.Context(), func(p flush.Parked) bool { list = append(list, p); return true })
	require.NoError(env.T, err)

	slices.SortFunc(list, func(a, b flush.Parked) int { return cmp.Compare(a.Name(), b.Name()) })
	return list
}

// ParkedEntries returns the parked entries by their fields and values.
func (env *Env) ParkedEntries() map[string]flush.Parked {
	env.T.Helper()
	found := make(map[string]flush.Parked)
	env.RequireNoError(env.NewEngine(env.Conn, nil).EachParked(env.T.Context(), func(p flush.Parked) bool {
		found[p.Field+"="+p.Value] = p
		return true
	}))
	return found
}
