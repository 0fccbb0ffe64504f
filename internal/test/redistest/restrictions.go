package redistest

import (
	"crypto/sha1"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// Restrictions describes the limits of a managed Redis service. Command names are uppercase and may include a
// subcommand.
type Restrictions struct {
	Refused          []string // commands that the service does not have
	RefusedInScripts []string // further ones that only clients may send
	HiddenInfo       []string // fields that INFO leaves out, as regular expressions
	NeedsScriptKey   bool     // a script has to name a key
	HasSlots         bool     // reports standalone mode but returns ERR CROSSSLOT; requires a single-node cluster
	TLS              bool     // with a certificate that no host trusts
	MaxConnections   int
}

// Service returns a Service that enforces the restrictions.
func (r Restrictions) Service() Service {
	var hashes sync.Map // original script hash -> rewritten script hash
	s := Service{Command: func(words []string) []string { return r.restrictCommand(words, &hashes) }, TLS: r.TLS, MaxConnections: r.MaxConnections}
	hidden := regexp.MustCompile(`(?m)^(` + strings.Join(r.HiddenInfo, "|") + `):.*\n`)
	s.Text = func(text string) string {
		if !strings.HasPrefix(strings.TrimPrefix(text, "txt:"), "# ") {
			return text
		}

		if r.HasSlots {
			text = strings.Replace(text, "cluster_enabled:1", "cluster_enabled:0", 1)
		}

		return hidden.ReplaceAllString(text, "")
	}

	if r.HasSlots {
		s.Error = strings.NewReplacer("-CROSSSLOT ", "-ERR CROSSSLOT ").Replace
	}

	return s
}

func (r Restrictions) restrictCommand(words []string, hashes *sync.Map) []string {
	name := strings.ToUpper(words[0])
	isScript := name == "EVAL" || name == "EVALSHA"
	switch {
	case slices.Contains(r.Refused, name), len(words) > 1 && slices.Contains(r.Refused, name+" "+strings.ToUpper(words[1])):
		return []string{"EVAL", "return {err = ARGV[1]}", "0", "ERR unknown command '" + words[0] + "'"}
	case isScript && r.NeedsScriptKey && words[2] == "0":
		return []string{"EVAL", "return {err = 'ERR Lua scripts without any input keys are not supported.'}", "0"}
	case name == "EVAL":
		given, shebang := words[1], shebangLine.FindString(words[1])
		words[1] = shebang + r.scriptHead() + given[len(shebang):]
		hashes.Store(hashOf(given), hashOf(words[1]))
	case name == "EVALSHA":
		if hash, isKnown := hashes.Load(words[1]); isKnown {
			words[1] = hash.(string)
		}
	}

	return words
}

func hashOf(source string) string { return fmt.Sprintf("%x", sha1.Sum([]byte(source))) }

var shebangLine = regexp.MustCompile(`\A#!.*\n`)

// scriptHead returns Lua that applies the restrictions to the commands of a script. No script may call SAVE, so that
// stands in for a refused command.
func (r Restrictions) scriptHead() string {
	var refused, hidden strings.Builder
	for _, name := range slices.Concat(r.Refused, r.RefusedInScripts) {
		fmt.Fprintf(&refused, "[%q] = true, ", name)
	}

	for _, field := range r.HiddenInfo {
		fmt.Fprintf(&hidden, `reply = string.gsub(reply, "\n%s:[^\n]*", "") `, strings.ReplaceAll(field, `\d`, "%d"))
	}

	return `local redis = (function(real) local refused, own = {` + refused.String() + `}, {} ` +
		`for name, value in pairs(real) do own[name] = value end ` +
		`for _, f in ipairs{'call', 'pcall'} do own[f] = function(command, ...) ` +
		`if refused[string.upper(command)] then return real[f]('SAVE') end ` +
		`local reply = real[f](command, ...) ` +
		`if string.upper(command) == 'INFO' and type(reply) == 'string' then ` + hidden.String() + `end ` +
		`return reply end end return own end)(redis) `
}

// ReplicationInfo are the fields of INFO replication about the replicas and the data set, for Restrictions.HiddenInfo.
var ReplicationInfo = []string{"connected_slaves", `slave\d`, "master_replid", "master_replid2", "master_repl_offset"}
