package flush

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.Stored[Mapping]("Mapping"),
		contract.Stored[Member]("Member"),
		contract.JSON[Parked]("Parked"),
		contract.JSON[Plan]("Plan"),
		contract.JSON[Resync]("Resync"),
		contract.Text("ErrSteppedDown", ErrSteppedDown.Error()),
	)
}
