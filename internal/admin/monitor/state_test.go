package monitor

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func TestCommandSeparatesNamesThatLookLikeFlags(t *testing.T) {
	withURL := ScheduleFile("f").WithCommands(text.CommandBuilder{RedisURL: "redis://db"})

	assert.Equal(t, withURL.Command("resume", "-x"), "lockkeeper schedule resume -f f --redis redis://db -- -x")
	assert.Equal(t, ScheduleFile("f").Command("resume", "x"), "lockkeeper schedule resume x -f f")
	assert.Equal(t, ScheduleOnRedis("-s").Command("resume", "x"), "lockkeeper schedule resume -- -s/x")
	assert.Equal(t, ScheduleOnRedis("-s").Command("forget"), "lockkeeper schedule forget -- -s")
	assert.Equal(t, FlushFile("f", 0).Command("resume --table", "-x"), "lockkeeper flush resume --table -x -f f")
}
