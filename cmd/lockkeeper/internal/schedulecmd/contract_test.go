package schedulecmd

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.JSON[status]("Schedule"),
		contract.Stored[jobRecord]("CrontabJob"),
		contract.Stored[config.Fingerprint]("CrontabFingerprint"),
	)
}
