package transport

import (
	"io"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestLayoutLearnsFromARequestForSeveralSlots(t *testing.T) {
	several, one := []string{"a", "b"}, []string{"{t}a", "{t}b"}
	for name, c := range map[string]struct {
		keys                []string
		err                 error
		isCluster, isSingle bool
	}{
		"accepted":           {keys: several, isSingle: true},
		"refused":            {keys: several, err: serverError("CROSSSLOT Keys in request don't hash to the same slot"), isCluster: true},
		"a panic of rueidis": {keys: several, err: new(script.PanicError), isCluster: true},
		"no answer":          {keys: several, err: io.EOF},
		"only one slot":      {keys: one},
	} {
		t.Run(name, func(t *testing.T) {
			l := newTransport(new(fakeServer)).layout
			assert.Equal(t, l.MustSplit(c.keys, c.err), c.isCluster)
			if usual, overdue := l.NeedsOneSlot(), l.MayHaveSeveralServers(); usual != c.isCluster || overdue == c.isSingle {
				t.Errorf("NeedsOneSlot is %t, and %t for an overdue request", usual, overdue)
			}
			if got := l.ReachesAll(2, func(i int) string { return several[i] }); got == c.isCluster {
				t.Errorf("ReachesAll is %t for several slots", got)
			}
			if !l.ReachesAll(2, func(i int) string { return one[i] }) {
				t.Error("one request does not reach keys with the same hash tag")
			}
		})
	}
}
