// Package replication runs a script and waits until its writes would survive a failover. [Replicas] asks the primary and
// its Sentinels which replicas could be promoted, and waits for those.
package replication
