//go:build !race

package lockkeeper

import (
	"context"
	"testing"
)

// A service that locks each order describes a new lock for each call. The race detector would change the count.
func TestMutexAllocatesLittle(t *testing.T) {
	locks, err := New(struct{ Conn }{}, Config{}) // describing a lock sends nothing
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close(context.Background())
	for _, name := range []string{"order:7", "{user:7}:cart", "a name that is too long for a buffer on the stack"} {
		var lock *Lock
		allocs := testing.AllocsPerRun(200, func() { lock = locks.Mutex(name) })
		if lock.err != nil {
			t.Fatal(lock.err)
		}
		if allocs > 6 {
			t.Errorf("Mutex(%q) allocates %v times, want at most 6", name, allocs)
		}
	}
}
