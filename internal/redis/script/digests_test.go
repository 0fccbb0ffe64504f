package script

import (
	"fmt"
	"testing"
)

func TestDigestsAreBounded(t *testing.T) {
	var d Digests
	for i := range 3 * maxDigests {
		src := fmt.Sprint("return ", i)
		for _, want := range []bool{false, true} {
			if sha, loaded := d.LoadOrStore(src); sha != newForm(src).sha || loaded != want {
				t.Fatalf("LoadOrStore(%q) = %s, %t, want %s, %t", src, sha, loaded, newForm(src).sha, want)
			}
		}
		if got := len(d.bySource); got > maxDigests {
			t.Fatalf("got %d cached digests, want at most %d", got, maxDigests)
		}
	}
}
