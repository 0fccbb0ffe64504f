package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestReadMessage(t *testing.T) {
	const fence = 7
	const lastFence = fence + 1<<16 - 1 // a grant reserves a range of fencing tokens
	granted := func(g core.Grant) lockproto.Message {
		g.Fence = fence
		g.Server = 5
		g.IsSubscribed = true
		return lockproto.Message{Key: "a:b", Owner: ann, Grant: g}
	}

	for text, want := range map[string]lockproto.Message{
		"w:lk1:ann.1:a:b":         {Key: "a:b", Owner: ann, IsWanted: true},
		"g:lk1:ann.1:7:5:0:a:b":   granted(core.Grant{LastReservedFence: lastFence}),
		"g:lk1:ann.1:7:5:1:a:b":   granted(core.Grant{LastReservedFence: lastFence, Others: true}),
		"g:lk1:ann.1:7:5:s2:a:b":  granted(core.Grant{Slot: 2}),
		"g:lk1:ann.1:7:5:s2+:a:b": granted(core.Grant{Slot: 2, Others: true}),
		"g:lk1:ann.1:0:5:0:a":     {},
		"g:lk1:ann.1:7:5:0":       {},
		"x:lk1:ann.1:7:5:0:a":     {},
		"w:ann.1:a":               {},
	} {
		t.Run(text, func(t *testing.T) {
			got, isValid := lockproto.ReadMessage(text)

			assert.Equal(t, got, want)
			assert.Equal(t, isValid, want.Owner != "")
		})
	}
}
