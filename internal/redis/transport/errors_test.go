package transport

import (
	"context"
	"errors"
	"fmt"
	"testing"
)

// Each Try that finds its lock held asks whether it was cut off.
func TestCutOffIsFoundWithoutAnAllocation(t *testing.T) {
	marked := fmt.Errorf("acquire: %w", CutOff(context.Canceled))
	allocs := testing.AllocsPerRun(100, func() {
		if !IsCutOff(marked) || IsCutOff(context.Canceled) || IsCutOff(nil) {
			t.Fatal("IsCutOff does not go by the mark")
		}
	})
	if allocs > 0 {
		t.Errorf("IsCutOff allocates %v times", allocs)
	}
	if !errors.Is(marked, context.Canceled) || marked.Error() != "acquire: context canceled" {
		t.Errorf("the mark has changed the error: %v", marked)
	}
}
