package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
)

func TestTransferAdoptsAndRestores(t *testing.T) {
	const ticket = "lk1:ticket.1:"
	s, keys := start(t), mutex("a")
	s.take(keys, ticket)
	adopt := lockproto.Transfer{Keys: keys, From: ticket, To: ann, TTL: day, Label: "adopted", AboveFence: 4e15}
	want(t, "the fence", must(lockproto.ReadAcquire(s.send(adopt.Encode(scripts)), keys)).Fence, 4e15+1)
	want(t, "the label", s.value("a").Label, "adopted")
	want(t, "the TTL", s.hoursLeft("a"), 24)
	adopt.To = bob
	want(t, "a second adoption", lockproto.IsGone(s.send(adopt.Encode(scripts))), true)

	restore := lockproto.Transfer{Keys: keys, From: ann, To: ticket, TTL: hour, Restore: true}
	want(t, "IsReleased", must(lockproto.ReadRelease(s.send(restore.Encode(scripts)))).IsReleased, true)
	want(t, "the owner", s.value("a").Owner, "ticket.1")
}
