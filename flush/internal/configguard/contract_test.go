package configguard

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.Stored[Meaning]("Meaning"),
		contract.Stored[registration]("Registration"),
		contract.Text("reasonTakeRemoved", reasonTakeRemoved),
		contract.Text("reasonTakeRemovesKeys", reasonTakeRemovesKeys),
		contract.Text("reasonTakeCountsTwice", reasonTakeCountsTwice),
		contract.Text("reasonAddRemoved", reasonAddRemoved),
		contract.Text("reasonAddOnTotals", reasonAddOnTotals),
		contract.Text("reasonSQLMayReplace", reasonSQLMayReplace),
		contract.Text("reasonAddingSQLRemoved", reasonAddingSQLRemoved),
		contract.Text("reasonRowsWouldStay", reasonRowsWouldStay),
		contract.Text("reasonRowsWouldBeDeleted", reasonRowsWouldBeDeleted),
		contract.Text("reasonCollapse", reasonCollapse),
		contract.Text("reasonSharedChangedSet", reasonSharedChangedSet),
		contract.Text("reasonBothJobsTake", reasonBothJobsTake),
		contract.Text("reasonOtherJobCopies", reasonOtherJobCopies),
		contract.Text("reasonOtherJobTakes", reasonOtherJobTakes),
		contract.Text("reasonOtherJobHalted", reasonOtherJobHalted),
		contract.Text("reasonMoved", reasonMoved),
		contract.Text("reasonSeparator", reasonSeparator),
	)
}
