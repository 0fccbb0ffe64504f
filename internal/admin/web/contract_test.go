package web

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.JSON[actionRequest]("ActionRequest"),
		contract.JSON[result]("ActionResult"),
		contract.JSON[outputJSON]("Output"),
	)
}
