package flushtest

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush"
)

// These methods check the job's status. A dirty key waits to be written. A parked key could not be written, and is set
// aside with the reason.

// ReadStatus returns the status of the job.
func (w *Env) ReadStatus() flush.Status {
	w.T.Helper()
	s, err := w.NewEngine(w.Conn, nil).Status(w.T.Context())
	if err != nil {
		w.T.Fatal(err)
	}
	return s
}

// WaitForStatus waits until running workers have brought the job into a state.
func (w *Env) WaitForStatus(what string, isReached func(s flush.Status) bool) {
	w.T.Helper()
	w.WaitFor(what, func() bool { return isReached(w.ReadStatus()) })
}

// IsFlushed reports whether no key waits to be written.
func IsFlushed(s flush.Status) bool { return s.Dirty == 0 }

// AssertDirtyAndParked compares how many keys are dirty and parked.
func (w *Env) AssertDirtyAndParked(dirty, parked int) {
	w.T.Helper()
	s := w.ReadStatus()
	if s.Dirty != dirty || s.Parked != parked {
		w.T.Errorf("%d dirty and %d parked, want %d and %d", s.Dirty, s.Parked, dirty, parked)
	}
	if versions := w.Do("HLEN", w.Keys().Versions); versions != int64(dirty) {
		w.T.Errorf("%v versions for %d dirty keys", versions, dirty)
	}
}

// AssertPauses compares the names of the paused mappings. A star after a name means that the mapping is paused
// because an edit has changed what its keys mean.
func (w *Env) AssertPauses(want ...string) {
	w.T.Helper()
	var names []string
	pauses := w.ReadStatus().Pauses
	for _, p := range pauses {
		if p.ChangesMeaning {
			p.Table += "*"
		}
		names = append(names, p.Table)
	}
	if !slices.Equal(names, want) {
		w.T.Errorf("the pauses are %+v, want %q", pauses, want)
	}
}

// AssertLosses compares the kinds of the losses that the status reports.
func (w *Env) AssertLosses(want ...string) {
	w.T.Helper()
	var kinds []string
	for _, loss := range w.ReadStatus().Losses {
		kinds = append(kinds, loss.Kind)
	}
	if !slices.Equal(kinds, want) {
		w.T.Errorf("the status reports the losses %q, want %q", kinds, want)
	}
}

// AssertParked checks that a key is parked, with this text in its reason.
func (w *Env) AssertParked(key, want string) {
	w.T.Helper()
	if reason, _ := w.Do("HGET", w.Keys().Parked, key).(string); !strings.Contains(reason, want) {
		w.T.Errorf("%s is parked with %q, want %q", key, reason, want)
	}
}

// GetParked returns the only parked key with this name.
func (w *Env) GetParked(name string) flush.Parked {
	w.T.Helper()
	list, err := w.NewEngine(w.Conn, nil).GetParked(w.T.Context(), name)
	if err != nil {
		w.T.Fatal(err)
	}
	if len(list) != 1 {
		w.T.Fatalf("%d parked keys have the name %s", len(list), name)
	}
	return list[0]
}

// AllParked returns all parked keys, by name.
func (w *Env) AllParked() []flush.Parked {
	w.T.Helper()
	var list []flush.Parked
	err := w.NewEngine(w.Conn, nil).EachParked(w.T.Context(), func(p flush.Parked) bool { list = append(list, p); return true })
	if err != nil {
		w.T.Fatal(err)
	}
	slices.SortFunc(list, func(a, b flush.Parked) int { return cmp.Compare(a.Name(), b.Name()) })
	return list
}

// ParkedEntries returns the parked entries by their fields and values.
func (w *Env) ParkedEntries() map[string]flush.Parked {
	w.T.Helper()
	found := make(map[string]flush.Parked)
	w.RequireNoError(w.NewEngine(w.Conn, nil).EachParked(w.T.Context(), func(p flush.Parked) bool {
		found[p.Field+"="+p.Value] = p
		return true
	}))
	return found
}
