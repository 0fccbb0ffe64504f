package text

import (
	"os/exec"
	"strings"
	"testing"
	"unicode"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Operators paste printed commands into a shell, so bash must read each word back unchanged.
func TestShellWordRoundTrip(t *testing.T) {
	words := []string{"", "~", "*", "#", "{a,b}", "\xff", "\\\"\n"}
	for c := rune(1); c <= unicode.MaxASCII; c++ {
		words = append(words, "a"+string(c)+"b", "\n"+string(c)+"b")
	}
	line := `printf '%s\0'`
	for _, word := range words {
		line += " " + ShellWord(word)
	}

	bash := exec.Command("bash", "-O", "failglob", "-c", line)
	bash.Dir = t.TempDir()
	out, err := bash.CombinedOutput()

	require.NoError(t, err, string(out))
	assert.SliceEqual(t, strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00"), words)
}
