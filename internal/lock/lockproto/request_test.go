package lockproto_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestMalformedReplyIsNamedInTheError(t *testing.T) {
	for _, reply := range []any{nil, []any{}, []any{"held", "", "1", "2", "3", "only for a sharer"}} {
		for name, err := range map[string]error{
			"acquire":    errorOf(lockproto.ReadAcquire(reply, mutex("a"))),
			"release":    errorOf(lockproto.ReadRelease(reply)),
			"releaseall": errorOf(lockproto.ReadReleaseAll(reply, 2)),
			"renew":      errorOf(lockproto.ReadRenew(reply, 6)),
			"raise":      errorOf(lockproto.ReadRaise(reply, lockproto.Raise{Keys: mutex("a")})),
			"exec":       errorOf(lockproto.ReadExec(reply, 1)),
			"break":      errorOf(lockproto.ReadBreak(reply)),
			"state":      errorOf(lockproto.ReadState(reply, 1)),
			"line":       errorOf(lockproto.ReadInspectQueue(reply, 5)),
			"holders":    errorOf(lockproto.ReadHolders(reply)),
		} {
			assert.Equal(t, fmt.Sprint(err), fmt.Sprintf("unexpected reply %v (%T)", reply, reply), name)
		}
	}
}
