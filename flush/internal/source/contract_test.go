package source

import (
	"io"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
)

func TestContract(t *testing.T) {
	contract.Check(t,
		contract.Text("RequestError", (&RequestError{job: "JOB", err: io.EOF}).Error()),
	)
}
