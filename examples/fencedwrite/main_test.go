package main

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestLateWriteOfTheExampleIsRefused(t *testing.T) {
	const want = `Ann has read the balance, and loses her lock before she adds 10
Bob takes the lock, and adds 50
the database refuses Ann's late write
the balance is 150
`
	server := redistest.Start(t)
	for range 2 { // the first run leaves nothing that disturbs the second
		var out strings.Builder
		if err := run(t.Context(), server.Addr(), &out); err != nil || out.String() != want {
			t.Errorf("got %v after\n%swant\n%s", err, &out, want)
		}
	}
}
