package dialect

import (
	"fmt"
	"slices"
	"strings"
)

// A policy is a row-level security policy that applies to this user.
type policy struct {
	quotedName   string
	command      string // SELECT, INSERT, UPDATE, DELETE or ALL
	condition    string // its USING expression
	isPermissive bool   // it admits rows, whereas a restrictive policy only filters them
	namesUser    bool   // it names this user or one of its groups, rather than PUBLIC
	unsetSetting string // a setting that its condition reads and this session lacks, if any
}

// lacksSetting reports whether the condition depends on a setting that this session lacks, and has no fallback for it.
// PostgreSQL prints the keywords of a condition in upper case.
func (p policy) lacksSetting() bool {
	return p.unsetSetting != "" && !strings.Contains(p.condition, "IS NULL") && !strings.Contains(p.condition, "COALESCE")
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
	for _, command := range commands {
		if !slices.ContainsFunc(t.policies, func(p policy) bool { return p.admits(command) }) {
			return false
		}
	}
	return true
}

// isOpenFor reports whether a policy for the command was evidently written with this user in mind. If the command then
// finds no row, the user's part of the table is empty.
func (t securedTable) isOpenFor(command string) bool {
	return slices.ContainsFunc(t.policies, func(p policy) bool {
		return p.admits(command) && (p.namesUser && !p.lacksSetting() || p.condition == "true")
	})
}

// hiddenError returns the error that pauses a mapping until its table has a policy for the command.
func (t securedTable) hiddenError(command string) error {
	remedy := "let it read and change all rows with " + t.remedy
	var cause string
	for _, p := range t.policies {
		remedy = strings.Replace(remedy, "POLICY "+p.quotedName+" ", "POLICY flush_all_rows ", 1) // if the name is taken
		if p.admits(command) && p.lacksSetting() {
			cause = "a policy needs " + p.unsetSetting + ", but setting it discards the values for rows that stay hidden; "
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
