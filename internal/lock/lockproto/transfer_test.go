package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestTransferAdoptsAndRestores(t *testing.T) {
	const ticket = "lk1:ticket.1:"
	s := startRedis(t)
	keys := mutex("a")
	s.mustAcquire(keys, ticket)

	adopt := lockproto.Transfer{Keys: keys, From: ticket, To: ann, TTL: day, Label: "adopted", AboveFence: highFence}
	adopted := must(lockproto.ReadAcquire(s.send(adopt.Encode(scripts)), keys))
	assert.Equal(t, adopted.Fence, highFence+1)
	assert.Equal(t, s.value("a").Label, "adopted")
	assert.Equal(t, s.hoursLeft("a"), 24)

	adopt.To = bob
	assert.True(t, lockproto.IsGone(s.send(adopt.Encode(scripts))), "a ticket can be adopted only once")

	restore := lockproto.Transfer{Keys: keys, From: ann, To: ticket, TTL: hour, Restore: true}
	restored := must(lockproto.ReadRelease(s.send(restore.Encode(scripts))))
	assert.True(t, restored.IsReleased, restored)
	assert.Equal(t, s.value("a").Owner, "ticket.1")
}
