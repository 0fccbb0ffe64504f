package flushcmd

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.JSON[jobStatus]("Flush"),
		contract.JSON[loadJSON]("Load"),
		contract.JSON[parkedListJSON]("ParkedList"),
		contract.JSON[verifyJSON]("Verify"),
	)
}
