package flush

import (
	"cmp"
	"embed"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

//go:embed lua/*.lua
var luaFiles embed.FS

var (
	markScript    = loadScript("mark")
	pageScript    = loadScript("page")
	intakeScript  = loadScript("intake")
	readScript    = loadScript("read")
	entriesScript = loadScript("entries")
	ackScript     = loadScript("ack")
	advanceScript = loadScript("advance")
	rewindScript  = loadScript("rewind")
	holdScript    = loadScript("hold")
	unholdScript  = loadScript("unhold")
	touchScript   = loadScript("touch")
	walkScript    = loadScript("walk")
	fieldsScript  = loadScript("fields")
	pickScript    = loadScript("pick")
	markedScript  = loadScript("marked")
	memberScript  = loadScript("member")
	epochScript   = loadScript("epoch")
	statusScript  = loadScript("status")
)

// loadScript reads an embedded file; it can't fail for the names above.
func loadScript(name string) *script.Script { return script.New(scriptText(name)) }

func scriptText(name string) string { return script.Text(luaFiles, name) }

// MarkScript returns the source of the script that writes and marks in one step, for
// producers in any language. Call it with EVAL and the four keys of Keys.Mark. Its header
// describes the arguments; docs/FLUSH.md has examples.
func MarkScript() string { return scriptText("mark") }

// Keys are the keys of one job on Redis. They have no TTL, because an expired mark would
// be a lost change.
type Keys struct {
	Dirty    string // sorted set: changed key, by the time when it became dirty
	Versions string // hash: changed key, version of its latest change and U or D
	Clock    string // the last version
	Changed  string // set: keys that an application has changed, in its own transaction
	Deleted  string // set: keys that an application has deleted, in its own transaction
	Epoch    string // epoch of the worker that may acknowledge
	Parked   string // hash: key that can't be flushed, and the reason
	Waiting  string // sorted set: marks whose rows are tried again later, such as those that refer to missing rows
	Cursors  string // hash: key of a stream, ID of the last entry that is in the database
	Control  string // hash: requests of operators, and paused mappings
	Members  string // hash: process, and its state

	prefix string // of all keys of Lockkeeper; if that is empty, of the job's keys
	base   string
}

// Held returns the sorted set for the marks of a paused mapping.
func (k Keys) Held(table string) string { return k.base + "held:" + table }

// Digests returns the hash with the digests of a mapping's keys, see Mapping.Scan.
func (k Keys) Digests(table string) string { return k.base + "digests:" + table }

// KeysOf returns the keys of a job under a prefix. "" means lockkeeper.DefaultPrefix, and
// lockkeeper.NoPrefix means no prefix.
func KeysOf(prefix, job string) Keys {
	switch prefix {
	case "":
		prefix = lockkeeper.DefaultPrefix
	case lockkeeper.NoPrefix:
		prefix = ""
	}
	base := prefix + "flush:{" + job + "}:"
	return Keys{
		Dirty:    base + "dirty",
		Versions: base + "versions",
		Clock:    base + "clock",
		Changed:  base + "changed",
		Deleted:  base + "deleted",
		Epoch:    base + "epoch",
		Parked:   base + "parked",
		Waiting:  base + "waiting",
		Cursors:  base + "cursors",
		Control:  base + "control",
		Members:  base + "members",
		prefix:   cmp.Or(prefix, base),
		base:     base,
	}
}

// Mark returns the keys that the mark script needs to change a data key.
func (k Keys) Mark(key string) []string {
	return []string{key, k.Dirty, k.Versions, k.Clock}
}

// checkJob refuses names that do not fit into Redis keys and the database's table of claims.
func checkJob(job string) error {
	if job == "" || len(job) > 200 || strings.ContainsAny(job, "{} \n\r\t\x00") {
		return fmt.Errorf("flush: job name %q: 1 to 200 bytes without braces and white space", job)
	}
	return nil
}
