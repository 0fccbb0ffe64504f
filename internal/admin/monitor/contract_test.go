package monitor

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.JSON[Overview]("Overview"),
		contract.JSON[Lock]("Lock"),
		contract.JSON[Queue]("Queue"),
		contract.JSON[Event]("Event"),
		contract.Stored[Action]("Action"),
		contract.Text("LeftoversKilled", LeftoversKilled),
		contract.Text("legacyLeftoversKilled", legacyLeftoversKilled),
	)
}
