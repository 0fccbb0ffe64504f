package text

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestCommandRunsInShell(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("sh is not installed")
	}
	builder := CommandBuilder{RedisURL: "redis://db?a=1&b=2", Flags: []string{"--prefix", ""}, PasswordVariables: []string{"TEST_PASSWORD"}}
	script := `lockkeeper() { printf '%s|' "$TEST_PASSWORD" "$@"; }; ` + builder.Line("show", "--", "-it's $x")

	out, err := exec.CommandContext(t.Context(), "sh", "-c", "TEST_PASSWORD='a b'; "+script).CombinedOutput()
	want := "a b|show|--redis|redis://db?a=1&b=2|--prefix||--|-it's $x|"
	require.NoError(t, err, out)
	assert.Equal(t, string(out), want, out)
	out, err = exec.CommandContext(t.Context(), "sh", "-c", script).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "TEST_PASSWORD") {
		t.Errorf("without the password: got %q, %v; want an error that names the variable", out, err)
	}
}
