package script

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestDigestsAreBounded(t *testing.T) {
	var d Digests
	for i := range 3 * maxDigests {
		src := fmt.Sprint("return ", i)
		for _, want := range []bool{false, true} {
			sha, loaded := d.LoadOrStore(src)
			require.Equal(t, sha, newForm(src).sha, src)
			require.Equal(t, loaded, want, src)
		}
		require.LessOrEqual(t, len(d.bySource), maxDigests)
	}
}
