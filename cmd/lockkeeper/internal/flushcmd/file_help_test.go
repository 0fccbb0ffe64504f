package flushcmd

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestExampleInHelpWritesItsRows(t *testing.T) {
	t.Parallel()
	_, example, _ := strings.Cut(FileHelp, "For example, players.yaml:\n\n")
	example, _, _ = strings.Cut(example, "\n\n")
	env := clitest.NewFlushEnv(t, "")
	env.File = clitest.WriteFile(t, "players.yaml", strings.Replace(example, "players.db", env.Database, 1))
	startActiveWorker(env.Migrate())
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "") // the first pass would find an existing key anyway

	env.Server.Do(t, "HSET", "player:7", "points", "12")
	env.Server.Do(t, "INCR", "views:7")

	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	assertQuery(env, "SELECT score FROM player WHERE id = 7", "12")
	assertQuery(env, "SELECT views FROM player_views WHERE id = 7", "1")
}

// The config package tests that the JSON Schema has the settings that the parser accepts.
func TestHelpListsEverySetting(t *testing.T) {
	t.Parallel()
	type object struct{ Properties map[string]json.RawMessage }
	var schema struct {
		object
		Definitions map[string]object
	}
	require.NoError(t, json.Unmarshal([]byte(clitest.ReadFile(t, "../../../../packaging/schemas/flush.schema.json")), &schema))
	listEntry := regexp.MustCompile(`(?m)^    (\w+)  `)

	for name, tt := range map[string]struct {
		from, to string
		want     object
	}{
		"job":     {from: "Job settings", to: "Mapping settings", want: schema.object},
		"mapping": {from: "Mapping settings", to: "Column types", want: schema.Definitions["mapping"]},
		"column":  {from: "Column settings", to: "\n\n", want: schema.Definitions["column"]},
	} {
		t.Run(name, func(t *testing.T) {
			_, section, _ := strings.Cut(FileHelp, tt.from)
			section, _, _ = strings.Cut(section, tt.to)
			var listed []string
			for _, match := range listEntry.FindAllStringSubmatch(section, -1) {
				listed = append(listed, match[1])
			}

			slices.Sort(listed)
			assert.SliceEqual(t, listed, slices.Sorted(maps.Keys(tt.want.Properties)))
		})
	}

	for _, nested := range []string{"each", "scan"} {
		entry := findIn(t, FileHelp, `(?m)^    `+nested+`  (.*(?:\n     .*)*)`)
		for setting := range schema.Definitions[nested].Properties {
			assert.Contains(t, entry, setting, nested)
		}
	}
}
