package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
)

func TestReadMessage(t *testing.T) {
	granted := func(g core.Grant) lockproto.Message {
		g.Fence, g.Server, g.IsSubscribed = 7, 5, true
		return lockproto.Message{Key: "a:b", Owner: ann, Grant: g}
	}
	for text, wanted := range map[string]lockproto.Message{
		"w:lk1:ann.1:a:b":         {Key: "a:b", Owner: ann, IsWanted: true},
		"g:lk1:ann.1:7:5:0:a:b":   granted(core.Grant{Last: 65542}),
		"g:lk1:ann.1:7:5:1:a:b":   granted(core.Grant{Last: 65542, Others: true}),
		"g:lk1:ann.1:7:5:s2:a:b":  granted(core.Grant{Slot: 2}),
		"g:lk1:ann.1:7:5:s2+:a:b": granted(core.Grant{Slot: 2, Others: true}),
		"g:lk1:ann.1:0:5:0:a":     {},
		"g:lk1:ann.1:7:5:0":       {},
		"x:lk1:ann.1:7:5:0:a":     {},
		"w:ann.1:a":               {},
	} {
		got, ok := lockproto.ReadMessage(text)
		want(t, text, got, wanted)
		want(t, text+" is valid", ok, wanted.Owner != "")
	}
}
