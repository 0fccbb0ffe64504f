package monitor

import (
	"encoding/json"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestFixIsAStringInJSON(t *testing.T) {
	fix := Fix{Advice: "start a worker:", Command: "lockkeeper flush run -f FILE", InGo: "engine.Run(ctx, locks)"}

	encoded, err := json.Marshal(fix)
	require.NoError(t, err)
	var decoded Fix
	require.NoError(t, json.Unmarshal(encoded, &decoded))

	assert.Equal(t, string(encoded), `"start a worker: lockkeeper flush run -f FILE # in Go: engine.Run(ctx, locks)"`)
	assert.Equal(t, decoded.String(), fix.String())
}
