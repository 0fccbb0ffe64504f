// Package acl defines the Redis ACL permissions that each Lockkeeper feature requires, and detects missing ones.
//
//	missing, err := acl.Missing(ctx, conn, acl.Locks("lockkeeper:"), "probe-7f3a")
//
// [Missing] probes commands on an unused key, so it changes no data. It needs neither permission to read ACLs, which
// a least-privilege user lacks, nor ACL DRYRUN, which some servers don't support.
package acl
