package draft

import (
	"testing"
)

func TestResolve(t *testing.T) {
	said, named, doubted := evidence{isFromUser: true}, evidence{isFromName: true}, evidence{isFromUser: true, doubt: "x"}
	agreed, byChance := evidence{agreeing: 5, byChance: 4}, evidence{agreeing: 4, byChance: 4}
	for _, c := range []struct {
		options []evidence
		winner  int // -1 for none
	}{
		{nil, -1}, {[]evidence{{}}, -1}, {[]evidence{byChance}, -1}, {[]evidence{named, named}, -1}, {[]evidence{doubted, named}, -1},
		{[]evidence{{}, agreed}, 1}, {[]evidence{agreed, named}, 1}, {[]evidence{named, said, agreed}, 1},
	} {
		var options []option[int]
		for i, e := range c.options {
			options = append(options, option[int]{value: i, evidence: e})
		}
		needed, optional := resolve(choice[int]{options: options, question: "which"}), resolve(choice[int]{options: options})
		isAsked := needed.verdict == asked && !optional.isWritten()
		if c.winner < 0 && !isAsked || c.winner >= 0 && (needed.verdict != active || optional.verdict != active || needed.assumed() != c.winner) {
			t.Errorf("%+v: %+v and %+v, want the winner %d", c.options, needed, optional, c.winner)
		}
	}
}
