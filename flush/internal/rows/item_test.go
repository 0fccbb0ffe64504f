package rows

import (
	"reflect"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestItemTextRoundTrips(t *testing.T) {
	for _, want := range []Item{
		{Kind: String, Value: `"a" "b"`},
		{Kind: List},
		{Kind: Hash, Fields: []string{"", "", `a" "b`, "\xff\x00\n", "é", `\`}},
		{Kind: Hash, Value: `"n" 5`}, // edited by an operator
	} {
		got := Item{Kind: want.Kind}
		got.SetText(want.Text())
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}

func TestItemDigestIgnoresFieldOrder(t *testing.T) {
	digest := func(texts ...string) ItemDigest { return ItemDigest(0).Add(AppendItems(nil, Field, "k", texts)) }
	original := digest("a", "1", "b", "2")

	assert.Equal(t, digest("b", "2", "a", "1"), original, "reordered fields")
	assert.NotEqual(t, digest("a", "2", "b", "1"), original, "swapped values")
}
