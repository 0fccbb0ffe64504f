package oracle

import "testing"

func answerAt(at float64, said string, allowed ...string) Answer {
	return Answer{Lock: "L", Who: "a", At: ms(at), Said: said, Allowed: allowed}
}

func TestAnswersDetectsIncorrectResults(t *testing.T) {
	for _, tt := range []struct {
		name    string
		answers []Answer
		want    []finding
	}{
		{
			name:    "held instead of unavailable",
			answers: []Answer{answerAt(1, "held", "unavailable")},
			want:    []finding{{"L", ms(1), `got "held" for L at 0.001000 s: expected unavailable`}},
		},
		{
			name:    "unavailable instead of held",
			answers: []Answer{answerAt(1, "unavailable", "held")},
			want:    []finding{{"L", ms(1), "expected held"}},
		},
		{
			name:    "granted after close",
			answers: []Answer{answerAt(1, "granted", "closed", "unavailable")},
			want:    []finding{{"L", ms(1), "closed or unavailable"}},
		},
		{
			name:    "no result is allowed",
			answers: []Answer{answerAt(1, "granted")},
			want:    []finding{{"L", ms(1), "expected no such result"}},
		},
		{
			name:    "prefix of an allowed result",
			answers: []Answer{answerAt(1, "lo", "lost")},
			want:    []finding{{"L", ms(1), ""}},
		},
		{name: "empty result", answers: []Answer{answerAt(1, "", "lost")}, want: []finding{{"L", ms(1), `got ""`}}},
		{
			name: "two of four are wrong",
			answers: []Answer{
				answerAt(1, "held", "held"), answerAt(2, "full", "held"), answerAt(3, "held", "held"),
				answerAt(4, "lost", "held"),
			},
			want: []finding{{"L", ms(2), ""}, {"L", ms(4), ""}},
		},
		{name: "valid: empty"},
		{name: "valid: only allowed result", answers: []Answer{answerAt(1, "granted", "granted")}},
		{name: "valid: last allowed result", answers: []Answer{answerAt(1, "lost", "granted", "held", "lost")}},
		{name: "valid: error message", answers: []Answer{answerAt(1, "WRONGTYPE: no", "WRONGTYPE: no")}},
		{
			name:    "valid: different results at the same time",
			answers: []Answer{answerAt(1, "held", "held", "full"), answerAt(1, "full", "held", "full")},
		},
		{
			name:    "valid: different results at different times",
			answers: []Answer{answerAt(1, "held", "held"), answerAt(2, "unavailable", "unavailable")},
		},
	} {
		t.Run(tt.name, func(t *testing.T) { assertViolations(t, "O7", Answers(tt.answers), tt.want...) })
	}
}

func TestLossesDetectsPrematureLoss(t *testing.T) {
	lost := func(at float64, proofs ...Proof) Hold {
		h := newHold("L", "a", 1, 0)
		h.To, h.Early = ms(at), ms(at)
		h.Proofs = proofs
		return h
	}
	kept := newHold("L", "b", 1, 10)
	kept.Proofs = []Proof{proof(1, 10)}

	for _, tt := range []struct {
		name  string
		holds []Hold
		want  []finding
	}{
		{
			name:  "before the deadline",
			holds: []Hold{lost(5, proof(1, 10))},
			want:  []finding{{"L", ms(5), "5ms too early"}},
		},
		{
			name:  "by a nanosecond",
			holds: []Hold{lost(9.999999, proof(1, 10))},
			want:  []finding{{"L", ms(9.999999), "1ns too early"}},
		},
		{
			name:  "after a renewal",
			holds: []Hold{lost(12, proof(1, 10), proof(5, 15))},
			want:  []finding{{"L", ms(12), "3ms too early"}},
		},
		{name: "without a proof", holds: []Hold{lost(5)}, want: []finding{{"L", ms(5), "was notified at 0.005000 s"}}},
		{
			name:  "second of two holds",
			holds: []Hold{kept, lost(5, proof(1, 10))},
			want:  []finding{{"L", ms(5), "a (owner"}},
		},
		{
			name:  "later proof is shorter",
			holds: []Hold{lost(12, proof(1, 15), proof(5, 11))},
			want:  []finding{{"L", ms(12), "3ms too early"}},
		},
		{name: "valid: empty"},
		{name: "valid: never lost", holds: []Hold{kept, kept}},
		{name: "valid: at the deadline", holds: []Hold{lost(10, proof(1, 10))}},
		{name: "valid: after the deadline", holds: []Hold{lost(11, proof(1, 10))}},
		{name: "valid: renewal arrived too late", holds: []Hold{lost(12, proof(1, 10), proof(11, 21))}},
		{name: "valid: grant arrived too late", holds: []Hold{lost(12, proof(11, 10))}},
	} {
		t.Run(tt.name, func(t *testing.T) { assertViolations(t, "O7", Losses(tt.holds), tt.want...) })
	}
}
