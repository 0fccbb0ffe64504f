package configguard

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	edit := reasonTakeRemoved.with("views:{id}")
	single := pauseReasons{fromMeanings: []explanation{edit}}
	moved := pauseReasons{fromMeanings: []explanation{edit.movedFrom("old")}}
	joined := pauseReasons{
		fromMeanings: []explanation{edit, reasonOtherJobTakes.with("old", "views:{id}")},
		fromData:     objection{id: "erases n views", reason: "any text"},
	}

	contract.Check(t,
		contract.Stored[Meaning]("Meaning"),
		contract.Stored[registration]("Registration"),
		contract.Stored[firstUse]("FirstUse"),
		contract.Stored[origin]("Origin"),
		contract.Text("reasonTakeRemoved", reasonTakeRemoved.id),
		contract.Text("reasonTakeRemovesKeys", reasonTakeRemovesKeys.id),
		contract.Text("reasonTakeCountsTwice", reasonTakeCountsTwice.id),
		contract.Text("reasonAddRemoved", reasonAddRemoved.id),
		contract.Text("reasonAddOnTotals", reasonAddOnTotals.id),
		contract.Text("reasonSQLMayReplace", reasonSQLMayReplace.id),
		contract.Text("reasonAddingSQLRemoved", reasonAddingSQLRemoved.id),
		contract.Text("reasonRowsWouldStay", reasonRowsWouldStay.id),
		contract.Text("reasonRowsWouldBeDeleted", reasonRowsWouldBeDeleted.id),
		contract.Text("reasonCollapse", reasonCollapse),
		contract.Text("reasonSharedChangedSet", reasonSharedChangedSet.id),
		contract.Text("reasonBothJobsTake", reasonBothJobsTake.id),
		contract.Text("reasonOtherJobCopies", reasonOtherJobCopies.id),
		contract.Text("reasonOtherJobTakes", reasonOtherJobTakes.id),
		contract.Text("reasonOtherJobHalted", reasonOtherJobHalted.id),
		contract.Text("reasonOtherOwner", reasonOtherOwner.with(describeJob("old", "shop:"), "views:{id}").id),
		contract.Text("patternID", patternID(keySet{Source: Meaning{Keys: "views:{id}"}})),
		contract.Text("reasonMoved", reasonMoved.id),
		contract.Text("message of reasonBothJobsTake", reasonBothJobsTake.message),
		contract.Text("hash of one reason", single.hash()),
		contract.Text("hash of a moved reason", moved.hash()),
		contract.Text("hash of joined reasons", joined.hash()),
		contract.Text("reasonSeparator", reasonSeparator),
		contract.Text("idErases", idErases),
		contract.Text("idLoses", idLoses),
		contract.Text("idUnread", idUnread),
		contract.Text("idDeletes", idDeletes),
		contract.Text("idUncounted", idUncounted),
		contract.Text("sqlAdds", sqlAdds),
		contract.Text("sqlOther", sqlOther),
	)
}
