package text

import (
	"os/exec"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestCommandRunsInShell(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("sh is not installed")
	}

	builder := CommandBuilder{
		RedisURL:          "redis://db?a=1&b=2",
		Flags:             []string{"--prefix", ""},
		PasswordVariables: []string{"TEST_PASSWORD"},
	}
	const fakeBinary = `lockkeeper() { printf '%s|' "$TEST_PASSWORD" "$@"; }; `
	script := fakeBinary + builder.Line("show", "--", "-it's $x")

	out, err := exec.CommandContext(t.Context(), "sh", "-c", "TEST_PASSWORD='a b'; "+script).CombinedOutput()
	require.NoError(t, err, string(out))
	assert.Equal(t, string(out), "a b|show|--redis|redis://db?a=1&b=2|--prefix||--|-it's $x|")

	// Without the password, the command fails and names the variable.
	out, err = exec.CommandContext(t.Context(), "sh", "-c", script).CombinedOutput()
	assert.Error(t, err, string(out))
	assert.Contains(t, string(out), "TEST_PASSWORD")
}
