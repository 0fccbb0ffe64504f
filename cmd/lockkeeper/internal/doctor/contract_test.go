package doctor

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	var codes []string
	for _, known := range knownCodes {
		codes = append(codes, "code "+string(known.name)+string(known.subject))
	}

	contract.Check(t,
		contract.JSON[Report]("Report"),
		codes,
	)
}
