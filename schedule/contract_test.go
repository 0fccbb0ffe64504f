package schedule

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.JSON[Run]("Run"),
		contract.JSON[Status]("Status"),
		contract.Text("stopWords", stopWords),
	)
}
