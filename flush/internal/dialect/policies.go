package dialect

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A policy is a row-level security policy that applies to this user.
type policy struct {
	quotedName   string
	command      string // SELECT, INSERT, UPDATE, DELETE or ALL
	condition    string // its USING expression
	isPermissive bool   // it admits rows, whereas a restrictive policy only filters them
	namesUser    bool   // it names this user or one of its groups, rather than PUBLIC

	unsetSettings string // the settings that its condition reads and this session lacks, separated by spaces
}

// missingSetting returns a setting that the condition depends on, this session lacks, and that has no fallback, or "".
func (p policy) missingSetting() string {
	for setting := range strings.FieldsSeq(p.unsetSettings) {
		if !hasFallback(p.condition, setting) {
			return setting
		}
	}
	return ""
}

// nullTest matches IS NULL at the start of a text, after an optional cast.
var nullTest = regexp.MustCompile(`^(::[\w ."]+(\([\d,]+\))?)? IS NULL`)

// hasFallback reports whether a condition reads a setting inside the operand of IS NULL, or in an argument of COALESCE
// other than the last. A test of something else, such as deleted_at IS NULL, doesn't make up for the setting.
//
// PostgreSQL prints a condition with its keywords in upper case, and with parentheses around each operation.
func hasFallback(condition, setting string) bool {
	const function = "current_setting"
	call := function + "('" + setting + "'"

	var open []int // the positions of the unclosed parentheses
	isQuoted := false
	for i, char := range condition {
		switch {
		case char == '\'':
			isQuoted = !isQuoted
		case isQuoted:
		case char == '(':
			open = append(open, i)
		case len(open) == 0:
		case char == ',':
			start := open[len(open)-1]
			if strings.HasSuffix(condition[:start], "COALESCE") && strings.Contains(condition[start:i], call) {
				return true
			}
		case char == ')':
			start := max(0, open[len(open)-1]-len(function)) // the parenthesis may be that of the call itself
			open = open[:len(open)-1]
			if strings.Contains(condition[start:i], call) && nullTest.MatchString(condition[i+1:]) {
				return true
			}
		}
	}
	return false
}

func (p policy) admits(command string) bool {
	coversRows := p.condition != "" || command == "INSERT" // WITH CHECK alone admits no existing row
	return p.isPermissive && coversRows && p.appliesTo(command)
}

func (p policy) appliesTo(command string) bool { return p.command == command || p.command == "ALL" }

// A securedTable is a table whose row-level security applies to this user.
type securedTable struct {
	quotedName    string
	canonicalName string // as the server prints it, however a mapping spells it
	policies      []policy
	remedy        string // a CREATE POLICY statement that admits this user to all rows
}

// allows reports whether each of the commands has a policy. A command without one finds no row.
func (t securedTable) allows(commands ...string) bool {
	return lists.Every(commands, func(command string) bool {
		return slices.ContainsFunc(t.policies, func(p policy) bool { return p.admits(command) })
	})
}

// isOpenFor reports whether a policy for the command was evidently written with this user in mind. If the command then
// finds no row, the user's part of the table is empty.
func (t securedTable) isOpenFor(command string) bool {
	return slices.ContainsFunc(t.policies, func(p policy) bool {
		return p.admits(command) && (p.namesUser && p.missingSetting() == "" || p.condition == "true")
	})
}

// hiddenError returns the error that pauses a mapping until its table has a policy for the command.
func (t securedTable) hiddenError(command string) error {
	remedy := "let it read and change all rows with " + t.remedy
	var cause string
	for _, p := range t.policies {
		remedy = strings.Replace(remedy, "POLICY "+p.quotedName+" ", "POLICY flush_all_rows ", 1) // if the name is taken
		if setting := p.missingSetting(); p.admits(command) && setting != "" {
			cause = "a policy needs " + setting + ", but setting it discards the values for rows that stay hidden; "
		}
	}
	restricts := func(p policy) bool { return !p.isPermissive && p.appliesTo(command) }
	if i := slices.IndexFunc(t.policies, restricts); i >= 0 {
		// No other policy overrides it. On its own, the new one would only end the pause.
		remedy = "first make sure that the restrictive policy " + t.policies[i].quotedName + " admits it, and then " + remedy
	}
	return schemaError{fmt.Errorf("row-level security doesn't let this role %s any row of %s; %s"+
		"if your application shares the role, give the flush its own; if the role is dedicated to the flush, %s",
		command, t.quotedName, cause, remedy)}
}

// requireUpdate returns an error if a policy that updates need is missing.
func (t securedTable) requireUpdate() error {
	for _, command := range []string{"SELECT", "UPDATE"} {
		if !t.allows(command) {
			return t.hiddenError(command)
		}
	}
	return nil
}

// A rowSearch is what a search for any row of a securedTable has found.
type rowSearch struct {
	canRead   bool
	canUpdate bool // only set if the search is for an update
	hasRows   bool // according to the server's statistics, which ignore policies; not set for an update
}
