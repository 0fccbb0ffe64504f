package oracle

import "testing"

func proof(learned, until float64) Proof { return Proof{Learned: ms(learned), Until: ms(until)} }

func provenHold(fence uint64, from, to float64, proofs ...Proof) Hold {
	h := fencedHold("L", "a", fence, from, to)
	h.Proofs = proofs
	return h
}

// stepAt returns a step taken under the hold with the given fencing token.
func stepAt(fence uint64, at float64) Step {
	return Step{Lock: "L", Who: "a", Owner: "a.1", Fence: fence, At: ms(at)}
}

func TestDisciplineDetectsUnprovenOwnership(t *testing.T) {
	endless := provenHold(1, 1, 0, proof(1, 10))
	endless.To = Never
	byOtherOwner := stepAt(1, 5)
	byOtherOwner.Owner = "b.1"
	onOtherLock := stepAt(1, 5)
	onOtherLock.Lock = "M"
	validHold := provenHold(1, 1, 10, proof(1, 10))

	for _, tt := range []struct {
		name  string
		holds []Hold
		steps []Step
		want  []finding
	}{
		{
			name:  "step after the deadline",
			holds: []Hold{validHold},
			steps: []Step{stepAt(1, 11)},
			want:  []finding{{"L", ms(11), "1ms after the confirmed expiry"}},
		},
		{
			name:  "step after the release",
			holds: []Hold{provenHold(1, 1, 5, proof(1, 10))},
			steps: []Step{stepAt(1, 6)},
			want:  []finding{{"L", ms(6), "1ms after the lease ended at 0.005000 s"}},
		},
		{
			name:  "step before the grant",
			holds: []Hold{validHold},
			steps: []Step{stepAt(1, 0.5)},
			want:  []finding{{"L", ms(0.5), "before the lease started"}},
		},
		{name: "step without a hold", steps: []Step{stepAt(1, 5)}, want: []finding{{"L", ms(5), "without a lease"}}},
		{
			name:  "step under another owner's hold",
			holds: []Hold{validHold},
			steps: []Step{byOtherOwner},
			want:  []finding{{"L", ms(5), "without a lease"}},
		},
		{
			name:  "step under another lock's hold",
			holds: []Hold{validHold},
			steps: []Step{onOtherLock},
			want:  []finding{{"M", ms(5), "without a lease"}},
		},
		{
			name:  "step with a stale token",
			holds: []Hold{provenHold(1, 1, 3, proof(1, 10)), provenHold(2, 3, 8, proof(1, 10))},
			steps: []Step{stepAt(1, 5)},
			want:  []finding{{"L", ms(5), "after the lease ended"}},
		},
		{
			name:  "step after a late renewal",
			holds: []Hold{provenHold(1, 1, 10, proof(1, 10), proof(11, 21))},
			steps: []Step{stepAt(1, 12)},
			want:  []finding{{"L", ms(12), "2ms after the confirmed expiry"}},
		},
		{
			name:  "deadline counted from the reply",
			holds: []Hold{provenHold(1, 1, 11, proof(1, 10))},
			want:  []finding{{"L", ms(10), "confirmed only until 0.010000 s; overrun: 1ms"}},
		},
		{
			name:  "hold extended by a late renewal",
			holds: []Hold{provenHold(1, 1, 21, proof(1, 10), proof(10.5, 21))},
			want:  []finding{{"L", ms(10), "overrun: 11ms"}},
		},
		{name: "endless hold", holds: []Hold{endless}, want: []finding{{"L", ms(10), "overrun: unbounded"}}},
		{
			name:  "hold without a proof",
			holds: []Hold{provenHold(1, 1, 10)},
			steps: []Step{stepAt(1, 2)},
			want:  []finding{{"L", ms(1), "was not confirmed before expiry"}, {"L", ms(2), "with a lease that was not confirmed"}},
		},
		{
			name:  "late grant",
			holds: []Hold{provenHold(1, 11, 12, proof(11, 10))},
			want:  []finding{{"L", ms(11), "was not confirmed before expiry"}},
		},
		{
			name:  "hold starts before its proof",
			holds: []Hold{provenHold(1, 1, 10, proof(2, 10))},
			steps: []Step{stepAt(1, 1.5)},
			want:  []finding{{"L", ms(1), "started 1ms before it was confirmed"}, {"L", ms(1.5), "500µs before the lease started"}},
		},
		{
			name:  "late local handoff",
			holds: []Hold{validHold, provenHold(2, 10, 14, proof(1, 10))},
			steps: []Step{stepAt(2, 12)},
			want:  []finding{{"L", ms(10), "overrun: 4ms"}, {"L", ms(12), "2ms after the confirmed expiry"}},
		},
		{name: "valid: empty"},
		{
			name:  "valid: steps within the hold",
			holds: []Hold{validHold},
			steps: []Step{stepAt(1, 1), stepAt(1, 5), stepAt(1, 10)},
		},
		{
			name:  "valid: renewed in time",
			holds: []Hold{provenHold(1, 1, 30, proof(1, 10), proof(10, 20), proof(20, 30))},
			steps: []Step{stepAt(1, 9), stepAt(1, 19), stepAt(1, 30)},
		},
		{
			name:  "valid: renewals out of order",
			holds: []Hold{provenHold(1, 1, 20, proof(1, 10), proof(6, 20), proof(7, 15))},
			steps: []Step{stepAt(1, 19)},
		},
		{
			name: "valid: local handoffs",
			holds: []Hold{
				provenHold(1, 1, 5, proof(1, 10)), provenHold(2, 5, 8, proof(1, 10)),
				provenHold(3, 8, 10, proof(1, 10)),
			},
			steps: []Step{stepAt(1, 4), stepAt(2, 5), stepAt(2, 7), stepAt(3, 9)},
		},
		{
			name:  "valid: unsorted input",
			holds: []Hold{provenHold(2, 5, 8, proof(1, 10)), provenHold(1, 1, 5, proof(1, 10))},
			steps: []Step{stepAt(2, 7), stepAt(1, 4)},
		},
		{name: "valid: grant expired on arrival", holds: []Hold{provenHold(1, 11, 10, proof(11, 10))}},
		{name: "valid: released early", holds: []Hold{provenHold(1, 1, 2, proof(1, 10))}, steps: []Step{stepAt(1, 2)}},
	} {
		t.Run(tt.name, func(t *testing.T) { assertViolations(t, "O8", Discipline(tt.holds, tt.steps), tt.want...) })
	}
}
