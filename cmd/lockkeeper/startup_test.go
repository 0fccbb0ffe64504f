//go:build !race

package main

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Every command pays for package initialization, and cron starts lockkeeper run for each task. The trace's format is
// documented at https://pkg.go.dev/runtime#hdr-Environment_Variables. The race detector inflates the allocations.
func TestInitializationAllocatesLittle(t *testing.T) {
	t.Parallel()
	const maxBytes = 3_000_000
	traceLine := regexp.MustCompile(`(?m)^init (github.com/lockkeeper/\S+) .*, (\d+) bytes,`)

	version := clitest.Command(t, []string{"GODEBUG=inittrace=1"}, "version")
	trace := clitest.RunCommand(t, version).Stderr

	total := 0
	for _, match := range traceLine.FindAllStringSubmatch(trace, -1) {
		if strings.Contains(match[1], "test") { // only the test binary links these packages
			continue
		}
		allocated, err := strconv.Atoi(match[2])
		require.NoError(t, err)
		total += allocated
	}
	if total == 0 || total > maxBytes {
		t.Errorf("Lockkeeper's packages allocated %d bytes, want 1 to %d:\n%s", total, maxBytes, trace)
	}
}
