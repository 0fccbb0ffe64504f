package text

import (
	"math"
	"os/exec"
	"strings"
	"testing"
	"time"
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

func TestDurationNamesNoSaturatedValue(t *testing.T) {
	now := time.Date(2027, time.January, 1, 0, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		name  string
		years int
		want  string
	}{
		{name: "next year", years: 1, want: "365d0h"},
		{name: "year 9999", years: 7972, want: "over 100y"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if got := Duration(now.AddDate(tt.years, 0, 0).Sub(now)); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestThousands(t *testing.T) {
	for n, want := range map[int]string{
		0: "0", 999: "999", 1000: "1,000", -100: "-100", -123456: "-123,456", math.MinInt64: "-9,223,372,036,854,775,808",
	} {
		assert.Equal(t, Thousands(n), want)
	}
}
