package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/acl"
)

// checkPermissions reports the permissions and commands that the Redis user lacks, and a user that has too many.
func checkPermissions(f *Facts) []Finding {
	r := &f.Permissions
	switch {
	case !r.Known:
		return nil
	case len(r.Missing)+len(r.Unsupported) > 0:
		return append(f.missingCommands(), f.missingPermissions()...)
	case r.Err != nil:
		return []Finding{{
			Level: Serious,
			What:  "Redis rejects Lua scripts: " + oneLine(r.Err),
			Why:   "every lock operation runs as a script",
			Fix:   "allow EVAL and EVALSHA",
		}}
	case f.Config != nil && !f.Network.Local:
		return []Finding{{
			Level: Note,
			What:  fmt.Sprintf("user %s has more permissions than Lockkeeper needs", f.User),
			Why:   "an attacker who compromises a program that connects as this user gains the same permissions",
			Fix:   "create a dedicated user for Lockkeeper; see docs/operations/redis-acl.md",
			short: "the Redis user has more permissions than Lockkeeper needs",
		}}
	}

	return pass("user %s has all required permissions", f.User)
}

// An impact is the effect of a missing permission.
type impact struct {
	drawback string // the result of acl.Without; "" if locks don't work at all
	code     Code
}

// impacts lists all impacts, most severe first.
var impacts = []impact{
	{drawback: ""},
	{drawback: acl.NoMigration, code: codeNoAsking},
	{drawback: acl.NoNotifications, code: codeNoPubSub},
	{drawback: acl.NoDeadWaiterCheck, code: codeNoWaiterCheck},
	{drawback: acl.NoList, code: codeNoScan},
}

// withImpact returns those of the missing permissions that have the given impact.
func (f *Facts) withImpact(missing []string, i impact) []string {
	var permissions []string
	for _, permission := range missing {
		drawback := acl.Without(permission)
		if f.Flush && drawback == acl.NoList {
			drawback = "" // flush workers require SCAN
		}

		if drawback == i.drawback {
			permissions = append(permissions, permission)
		}
	}

	return permissions
}

// describeImpacts returns one finding for each impact of the missing permissions. describe assumes that locks don't
// work without the permissions that it gets. If they do work, its finding becomes a warning about the drawback.
func (f *Facts) describeImpacts(missing []string, describe func(permissions []string) Finding) (findings []Finding) {
	for _, impact := range impacts {
		permissions := f.withImpact(missing, impact)
		if len(permissions) == 0 {
			continue
		}

		finding := describe(permissions)
		if impact.drawback != "" {
			finding.Level = Warning
			finding.Code = impact.code
			finding.Why = "locks work, but " + impact.drawback
		}
		findings = append(findings, finding)
	}

	return findings
}

// missingPermissions reports the permissions that the ACL denies.
func (f *Facts) missingPermissions() []Finding {
	return f.describeImpacts(f.Permissions.Missing, func(permissions []string) Finding {
		why := "operations that require these permissions fail (NOPERM)"
		if slices.Contains(permissions, "+eval") {
			why += "; other permissions can't be checked without +eval"
		}

		return Finding{
			Level:    Serious,
			What:     fmt.Sprintf("user %s lacks %s", f.User, strings.Join(permissions, " ")),
			Why:      why,
			Commands: []string{acl.Grant(f.User, permissions)},
		}
	})
}

// missingCommands is like missingPermissions, for commands that are disabled or renamed.
func (f *Facts) missingCommands() []Finding {
	findings := f.describeImpacts(f.Permissions.Unsupported, func(permissions []string) Finding {
		why := "operations that use these commands fail (ERR unknown command)"
		if slices.Contains(permissions, "+eval") {
			why += "; other commands can't be checked without EVAL"
		}

		commands := strings.ToUpper(strings.ReplaceAll(strings.Join(permissions, ", "), "+", ""))
		return Finding{
			Level: Serious,
			What:  "this server does not provide " + commands + " (disabled, renamed, or not allowed in scripts)",
			Why:   why,
		}
	})

	if len(findings) > 0 {
		findings[0].Fix = "a restart interrupts every application and loses unsaved data, so plan for that. " +
			"Then, if you manage the server, replace the matching rename-command lines in redis.conf with ACLs"
		if findings[0].Level == Serious {
			findings[0].Fix += ". Lockkeeper can't use a service that does not offer these commands"
		}
	}

	return findings
}
