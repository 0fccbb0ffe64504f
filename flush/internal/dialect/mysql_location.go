package dialect

import (
	"cmp"
	"context"
	"strings"
)

// readLocation identifies the server, and the servers that it has replicated from.
func (mysql) readLocation(ctx context.Context, q Queryer, _ string) (location Location, err error) {
	if err := query(ctx, q, scanInto(&location.Name), "SELECT coalesce(DATABASE(), '')"); err != nil {
		return location, err
	}

	const text = `SHOW GLOBAL VARIABLES WHERE Variable_name IN ` +
		`('hostname', 'port', 'server_id', 'server_uuid', 'gtid_executed', 'gtid_slave_pos',
  'wsrep_on', 'wsrep_cluster_name', 'group_replication_group_name')`
	variables, err := queryMap[string, string](ctx, q, text)
	if err != nil {
		return location, err
	}

	// A server appears under this name in its replicas' global transaction IDs (GTIDs). MariaDB has no
	// server_uuid.
	self := cmp.Or(variables["server_uuid"], variables["server_id"])
	location.Lineage = self
	location.Server = variables["hostname"] + ":" + variables["port"] + "/" + self
	location.Instance = location.Server

	// gtid_executed is MySQL's variable, and gtid_slave_pos is MariaDB's.
	location.Ancestors = otherServerUUIDs(variables["gtid_executed"], self)
	location.Ancestors = append(location.Ancestors, sourceServerIDs(variables["gtid_slave_pos"])...)

	// All nodes of a cluster use the cluster's name as their lineage.
	if cluster := mysqlClusterName(variables); cluster != "" {
		location.Lineage = cluster
		location.Ancestors = append(location.Ancestors, cluster)
	}
	return location, nil
}

// otherServerUUIDs returns the servers other than self in a list of MySQL GTIDs, each of the form
// server_uuid:1-42. See https://dev.mysql.com/doc/refman/8.4/en/replication-gtids-concepts.html
func otherServerUUIDs(gtids, self string) (uuids []string) {
	for gtid := range strings.SplitSeq(gtids, ",") {
		uuid, _, _ := strings.Cut(strings.TrimSpace(gtid), ":")
		if uuid != "" && uuid != self {
			uuids = append(uuids, uuid)
		}
	}
	return uuids
}

// sourceServerIDs returns the servers in a list of MariaDB GTIDs, each of the form domain-server_id-sequence.
// See https://mariadb.com/kb/en/gtid/
func sourceServerIDs(gtids string) (ids []string) {
	for gtid := range strings.SplitSeq(gtids, ",") {
		if parts := strings.Split(gtid, "-"); len(parts) == 3 {
			ids = append(ids, parts[1])
		}
	}
	return ids
}

// mysqlClusterName returns the name of the server's Galera Cluster or replication group, if it has one.
func mysqlClusterName(variables map[string]string) string {
	if variables["wsrep_on"] == "ON" {
		return variables["wsrep_cluster_name"]
	}
	return variables["group_replication_group_name"]
}
