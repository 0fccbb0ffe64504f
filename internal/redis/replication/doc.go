// Package replication runs scripts and waits until their writes would survive a failover. [Replicas] queries the
// primary and its Sentinels for the replicas that could be promoted, and waits for their acknowledgments.
package replication
