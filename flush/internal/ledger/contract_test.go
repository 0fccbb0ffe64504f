package ledger

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.Stored[Mappings]("Mappings"),
		contract.Stored[Pause]("Pause"),
		contract.Stored[Handoff]("Handoff"),
		contract.Stored[haltRecord]("Halt"),
		contract.Stored[gapRecord]("Gap"),
		contract.Stored[Cause]("Cause"),
		contract.Stored[EntryCount]("EntryCount"),
		contract.Stored[workerReport]("WorkerReport"),
		contract.Text("ReasonRestored", ReasonRestored),
		contract.Text("removedTakePrefix", removedTakePrefix),
		contract.Text("unwrittenTotalEnd", unwrittenTotalEnd),
	)
}
