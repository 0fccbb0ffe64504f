package monitor

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func TestCommandSeparatesNamesThatLookLikeFlags(t *testing.T) {
	commands := text.CommandBuilder{RedisURL: "redis://db"}
	for _, tt := range []struct{ got, want string }{
		{ScheduleFile("f").WithCommands(commands).Command("resume", "-x"), "lockkeeper schedule resume -f f --redis redis://db -- -x"},
		{ScheduleFile("f").Command("resume", "x"), "lockkeeper schedule resume x -f f"},
		{ScheduleOnRedis("-s").Command("resume", "x"), "lockkeeper schedule resume -- -s/x"},
		{ScheduleOnRedis("-s").Command("forget"), "lockkeeper schedule forget -- -s"},
		{FlushFile("f", 0).Command("resume --table", "-x"), "lockkeeper flush resume --table -x -f f"},
	} {
		assert.Equal(t, tt.got, tt.want)
	}
}
