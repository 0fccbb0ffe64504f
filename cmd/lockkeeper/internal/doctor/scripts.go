package doctor

import (
	"embed"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

//go:embed lua/*.lua
var luaFiles embed.FS

var (
	infoScript        = script.Text(luaFiles, "info")
	inspectKeysScript = script.Text(luaFiles, "inspect_keys")
	backlogsScript    = script.Text(luaFiles, "backlogs")
)
