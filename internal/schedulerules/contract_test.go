package schedulerules

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.Text("FormatAttempt", FormatAttempt(2, 3)),
	)
}
