package cli

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestTableUsesTheFirstFormThatFits(t *testing.T) {
	const complete = `
NAME    CODE  REASON                          TRIES
玩家:1  -     twelve is not a 64-bit integer  3
b       -     -                               0`
	for _, tt := range []struct {
		name  string
		width int
		want  string
	}{
		{name: "pipe", want: complete},
		{name: "exact fit", width: 51, want: complete},
		{name: "without the empty column", width: 50, want: `
NAME    REASON                          TRIES
玩家:1  twelve is not a 64-bit integer  3
b       -                               0`},
		{name: "wrapped", width: 39, want: `
NAME    REASON                    TRIES
玩家:1  twelve is not a 64-bit    3
        integer
b       -                         0`},
		{name: "records", width: 38, want: `
NAME      玩家:1
  reason  twelve is not a 64-bit
          integer
  tries   3

NAME      b
  tries   0`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			lines := Layout{Width: tt.width}.Table(func(row func(cells ...string)) {
				row("NAME", "CODE", "REASON", "TRIES")
				row("玩家:1", "-", "twelve is not a 64-bit integer", "3")
				row("b", "-", "-", "0")
			})

			assert.Equal(t, strings.Join(lines, "\n"), tt.want)
		})
	}
}
