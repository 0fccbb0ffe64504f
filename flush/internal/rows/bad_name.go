package rows

import (
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// removeCommands has the Redis command that removes each kind of named item.
var removeCommands = map[string]string{Set: "SREM", SortedSet: "ZREM", Field: "HDEL"}

// maxCommandBytes limits the Redis key and name that a reason repeats in a command.
const maxCommandBytes = 200

// adviseRemoval rewrites the rejection of a member or field name such as "undefined", which a client wrote instead of
// an ID. Unlike a value, a name can't be corrected, and this one can't have a row, so it is safe to remove.
//
// Any other rejection is returned unchanged, because the mapping may be wrong instead. redisKey is "" if it is unknown.
func (m *Mapper) adviseRemoval(bad *BadValue, redisKey, name string) *BadValue {
	if bad == nil || bad.column == nil {
		return bad
	}

	c := bad.column
	command, isRemovable := removeCommands[m.Kind()]
	isMissingID := c.Rules.IsKey && c.Type.Kind != value.Text && value.StandsForNoValue(bad.text)
	if !isRemovable || !isMissingID {
		return bad
	}

	if redisKey != "" && len(redisKey)+len(name) <= maxCommandBytes {
		command = text.ShellLine([]string{command, redisKey, name})
	}
	cause := fmt.Errorf("%s is not a valid %s: remove it with %s", value.Show(bad.text), c.Type, command)
	bad.Reason = c.Refuse(cause).Reason
	return bad
}
