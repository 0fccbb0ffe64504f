package draft

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestResolvePicksStrongestEvidence(t *testing.T) {
	const noWinner = -1
	explicit := evidence{isFromUser: true}
	doubted := evidence{isFromUser: true, doubt: "x"}
	named := evidence{isFromName: true}
	agreed := evidence{agreeing: 5, byChance: 4}
	byChance := evidence{agreeing: 4, byChance: 4}

	for _, c := range []struct {
		name    string
		options []evidence
		winner  int
	}{
		{name: "no options", winner: noWinner},
		{name: "no evidence", options: []evidence{{}}, winner: noWinner},
		{name: "agreement by chance", options: []evidence{byChance}, winner: noWinner},
		{name: "tie", options: []evidence{named, named}, winner: noWinner},
		{name: "strongest is in doubt", options: []evidence{doubted, named}, winner: noWinner},
		{name: "agreement beats nothing", options: []evidence{{}, agreed}, winner: 1},
		{name: "name beats agreement", options: []evidence{agreed, named}, winner: 1},
		{name: "user beats everything", options: []evidence{named, explicit, agreed}, winner: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			var options []option[int]
			for i, e := range c.options {
				options = append(options, option[int]{value: i, evidence: e})
			}

			required := resolve(choice[int]{options: options, question: "which"})
			optional := resolve(choice[int]{options: options})

			if c.winner == noWinner {
				assert.Equal(t, required.verdict, asked)
				assert.False(t, optional.isWritten(), "an undecided optional setting must be omitted")
				return
			}
			require.Equal(t, required.verdict, active)
			assert.Equal(t, optional.verdict, active)
			assert.Equal(t, required.assumed(), c.winner)
		})
	}
}
