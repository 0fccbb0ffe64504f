package lockkeeper_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// wantBadName checks that every call that takes a name refuses this one, before anything is sent.
func wantBadName(t *testing.T, name string) {
	t.Helper()
	wantInvalid(t, func(c *lockkeeper.Client) *lockkeeper.Lock { return c.Mutex(name) })
	m := lockkeepertest.NewMemory()
	c := newClient(t, m, lockkeeper.Config{})
	_, err := c.Inspect(t.Context(), name)
	wantErr(t, err, lockkeeper.ErrInvalid)
	wantErr(t, c.Break(t.Context(), name, 5), lockkeeper.ErrInvalid)
	e := c.Election(name)
	_, err = e.Leader(t.Context())
	wantErr(t, err, lockkeeper.ErrInvalid)
	wantErr(t, e.Run(t.Context(), func(context.Context, *lockkeeper.Lease) error { return nil }), lockkeeper.ErrInvalid)
	if n := m.Requests(); n != 0 {
		t.Errorf("%d requests were sent", n)
	}
}

func TestEmptyName(t *testing.T) { wantBadName(t, "") }

func TestLongName(t *testing.T) { wantBadName(t, strings.Repeat("x", 513-len("lockkeeper:"))) }

func TestReservedNames(t *testing.T) {
	for _, name := range []string{"a:lk-fence", "a:lk-line", "{a}:lk-fence", ":lk-line"} {
		t.Run(name, func(t *testing.T) { wantBadName(t, name) })
	}
}

func TestBadBraces(t *testing.T) {
	for _, name := range []string{"{", "}", "{}", "a}b", "a{b", "}{", "{}a{b}", "a}b{"} {
		t.Run(name, func(t *testing.T) { wantBadName(t, name) })
	}
}

// "{x}" and "x" would share a line and a fence counter.
func TestTagAlone(t *testing.T) {
	for prefix, name := range map[string]string{lockkeeper.NoPrefix: "{x}", "{": "x}", "{a": "}"} {
		m := lockkeepertest.NewMemory()
		_, err := newClient(t, m, lockkeeper.Config{Prefix: prefix}).Mutex(name).Try(t.Context())
		wantErr(t, err, lockkeeper.ErrInvalid)
	}
}

// Names at the limits work.
func TestGoodNames(t *testing.T) {
	bubble(t, func(t *testing.T) {
		s := newServer()
		c := newClient(t, s.wire(), lockkeeper.Config{})
		for _, name := range []string{
			"x", " ", "\x00", "ümlaut", strings.Repeat("x", 512-len("lockkeeper:")), "{user:7}:cart", "a{b}c", "a}b{c}", "{a}{b",
			"a:lk-fence:b", "line\nbreak", "*", "a?[b]",
		} {
			lease := mustTry(t, c.Mutex(name))
			wantKey(t, s, "lockkeeper:"+name, true)
			if held := wantHeld(t, c.Mutex(name)); held.Name != name || held.Holder.Owner != lease.Owner() {
				t.Errorf("%q: %+v", name, held)
			}
			var found int
			for state, err := range c.List(t.Context(), "*") {
				if err != nil {
					t.Error(err)
				}
				if state.Name == name {
					found++
				}
			}
			if found != 1 {
				t.Errorf("%q is listed %d times", name, found)
			}
			mustRelease(t, lease)
		}
	})
}

// The keys of a name are in one slot of a cluster, and no two names share a key.
func TestKeysOfANameAreInOneSlot(t *testing.T) {
	bubble(t, func(t *testing.T) {
		for _, prefix := range []string{"", lockkeeper.NoPrefix, "{app}:", "a{b}"} {
			for name, tag := range map[string]string{"x": "x", "{user:7}:cart": "user:7", "a}b{c}": "c"} {
				w := newServer().wire()
				c := newClient(t, w, lockkeeper.Config{Prefix: prefix})
				var keys []string
				w.breaks(func(_ context.Context, c call, run func() (any, error)) (any, error) {
					keys = c.Keys
					return run()
				})
				mustTry(t, c.Mutex(name))
				switch prefix {
				case "{app}:":
					tag = "app"
				case "a{b}":
					tag = "b"
				}
				for i, key := range keys {
					got := key
					if _, rest, ok := strings.Cut(key, "{"); ok && strings.Contains(rest, "}") {
						got, _, _ = strings.Cut(rest, "}")
					}
					if want := tag; got != want && got != "lockkeeper:"+want {
						t.Errorf("prefix %q, name %q: key %d is %q, hashed by %q", prefix, name, i, key, got)
					}
				}
			}
		}
	})
}

// first returns the first error of a sequence.
func first[T any](seq func(func(T, error) bool)) error {
	for _, err := range seq {
		return err
	}
	return errors.New("nothing was yielded")
}
