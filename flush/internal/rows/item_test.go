package rows

import (
	"reflect"
	"testing"
)

func TestItemText(t *testing.T) {
	for _, want := range []Item{
		{Kind: String, Value: `"a" "b"`}, {Kind: List}, {Kind: Hash, Fields: []string{"", "", `a" "b`, "\xff\x00\n", "é", `\`}},
		{Kind: Hash, Value: `"n" 5`}, // edited by an operator
	} {
		got := Item{Kind: want.Kind}
		if got.SetText(want.Text()); !reflect.DeepEqual(got, want) {
			t.Errorf("%+v became %+v", want, got)
		}
	}
}

func TestItemDigest(t *testing.T) {
	digest := func(texts ...string) ItemDigest { return ItemDigest(0).Add(AppendItems(nil, Field, "k", texts)) }
	if d := digest("a", "1", "b", "2"); d != digest("b", "2", "a", "1") || d == digest("a", "2", "b", "1") {
		t.Error("it depends on the order, or misses swapped values")
	}
}
