package doctor_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/doctor"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestDoctorReportsStreamsThatRedisCannotConsume(t *testing.T) {
	t.Parallel()
	const streamMapping = "  - {keys: clicks, source: stream, take: true, table: event, write: insert, columns: {n: int64}}\n"
	hideVersion := strings.NewReplacer("redis_version:", "hidden:").Replace
	claimRedis60 := strings.NewReplacer("redis_version:", "redis_version:6.0.20\r\nhidden:").Replace
	// Redis 6.0 treats the start of an exclusive range like any other malformed ID.
	rejectRanges := func(words []string) []string {
		for i := range words {
			words[i] = strings.ReplaceAll(words[i], "'(0-0'", "'malformed'")
		}
		return words
	}
	tests := []struct {
		name       string
		service    redistest.Service
		mapping    string
		wantTooOld bool
	}{
		{name: "current server", mapping: streamMapping},
		{name: "current server claims to be old", service: redistest.Service{Text: claimRedis60}, mapping: streamMapping},
		{name: "old server without a stream mapping", service: redistest.Service{Command: rejectRanges, Text: claimRedis60}},
		{
			name:    "old server claims to be current",
			service: redistest.Service{Command: rejectRanges}, mapping: streamMapping, wantTooOld: true,
		},
		{
			name:    "old server hides its version",
			service: redistest.Service{Command: rejectRanges, Text: hideVersion}, mapping: streamMapping, wantTooOld: true,
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "", redistest.Args("--appendonly", "yes")).UseTakeMappings(tt.mapping)
			args := []string{"--redis", "redis://" + tt.service.Start(t, env.Server), "-f", env.File}

			if tt.wantTooOld {
				report := diagnose(t, cli.ExitFailed, args...)
				assertFinding(t, report, "version", doctor.Serious, `consume streams with take: "clicks"`)
			} else {
				assertFinding(t, diagnose(t, cli.ExitOK, args...), "version", doctor.OK, "")
			}
		})
	}
}
