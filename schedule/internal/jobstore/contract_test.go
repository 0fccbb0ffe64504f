package jobstore

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.Stored[Cancellation]("Cancellation"),
		contract.Stored[Heartbeat]("Heartbeat"),
		contract.Stored[Pause]("Pause"),
		contract.Stored[Request]("Request"),
		contract.Stored[Stop]("Stop"),
	)
}
