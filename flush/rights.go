package flush

import (
	"cmp"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// FurtherCommands returns the Redis commands that a worker needs for valid mappings, beyond those that
// docs/operations/redis.md#rights lists for every worker. The names are in lower case.
func FurtherCommands(mappings []Mapping) (commands []string) {
	if cmp.Or(checkEach(mappings)...) != nil {
		return nil
	}
	for _, r := range compileMappings(mappings) {
		switch {
		case r.IsPaged && r.Mapper.Type == rows.Set:
			commands = append(commands, "sscan")
		case r.IsPaged && r.Mapper.Type == rows.SortedSet:
			commands = append(commands, "zscan")
		case r.Take && r.Mapper.Type == rows.List:
			commands = append(commands, "ltrim")
		case r.Take && r.Mapper.Type == rows.Stream:
			commands = append(commands, "xack", "xgroup", "xinfo", "xpending", "xtrim")
		case r.Mapper.KeepsKeys && r.Mapper.Type == rows.Hash:
			commands = append(commands, "hincrbyfloat")
		}
		if r.Changed != "" {
			commands = append(commands, "sscan")
		}
		if r.Take {
			commands = append(commands, "wait")
		}
	}
	slices.Sort(commands)
	return slices.Compact(commands)
}
