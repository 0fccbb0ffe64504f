package flushstate

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.Stored[Locations]("Locations"),
		contract.Text("DropSetting", DropSetting),
		contract.Text("DefinedInFile", DefinedInFile),
		contract.Text("DefinedInGo", DefinedInGo),
		contract.Text("TroubleOfRedis", TroubleOfRedis),
		contract.Text("TroubleOfDatabase", TroubleOfDatabase),
		contract.Text("TroubleOfOtherDatabase", TroubleOfOtherDatabase),
		contract.Text("TroubleOfDroppedTables", TroubleOfDroppedTables),
		contract.Text("TroubleOfRemadeTables", TroubleOfRemadeTables),
		contract.Text("steppedDownTrouble", steppedDownTrouble),
	)
}
