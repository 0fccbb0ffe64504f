package monitor

import (
	"context"
	"embed"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/keyspace"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

//go:embed lua/*.lua
var luaFiles embed.FS

var (
	recordScript   = script.New(script.Text(luaFiles, "record"))
	recordedScript = script.New(script.Text(luaFiles, "recorded"))
)

// An Action is a request of a user of the page. Its JSON is part of the program's interface.
type Action struct {
	At     time.Time `json:"at"` // by the clock of Redis
	User   string    `json:"user"`
	Action string    `json:"action"` // the command's name, such as schedule pause
	Target string    `json:"target"` // such as nightly/report
	Reason string    `json:"reason,omitempty"`
	OK     bool      `json:"ok"`
	Result string    `json:"result"` // in a sentence
}

// MaxActions is how many actions Redis keeps.
const MaxActions = 1000

// AddAction keeps an action on Redis. From then on the collector's values count as old.
func (c *Collector) AddAction(ctx context.Context, a *Action) error {
	c.cache.expire()
	kept, err := json.Marshal(a)
	if err != nil {
		return err
	}

	_, err = recordScript.Run(ctx, c.locks.Conn(), &c.shebang, []string{keyspace.Actions(c.locks.Prefix())}, []string{string(kept), strconv.Itoa(MaxActions)})
	return err
}

// Actions returns the last actions, the latest first.
func (c *Collector) Actions(ctx context.Context, limit int) Reading[[]Action] {
	return get(ctx, c.cache, "actions "+strconv.Itoa(limit), func(ctx context.Context) ([]Action, error) {
		reply, err := recordedScript.Run(ctx, c.locks.Conn(), &c.shebang, []string{keyspace.Actions(c.locks.Prefix())}, []string{strconv.Itoa(limit)})
		if err != nil {
			return nil, err
		}

		list, _ := reply.([]any)
		actions := make([]Action, 0, len(list))
		for i := len(list) - 1; i >= 0; i-- {
			var a Action
			entry, _ := list[i].(string)
			at, kept, _ := strings.Cut(entry, " ")
			if json.Unmarshal([]byte(kept), &a) == nil {
				a.At = time.UnixMicro(script.Number(at)).UTC()
				actions = append(actions, a)
			}
		}

		return actions, nil
	})
}

// Client returns the client with which the collector reads.
func (c *Collector) Client() *lockkeeper.Client { return c.locks }
