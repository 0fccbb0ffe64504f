package dialect

import (
	"cmp"
	"context"
	"strings"
)

// readLocation identifies the server, and finds the servers that it has replicated from in its GTIDs. A GTID has the
// form server_uuid:1-42 on MySQL, and domain-server_id-sequence on MariaDB. All nodes of a cluster use the cluster's
// name as their lineage. See https://dev.mysql.com/doc/refman/8.4/en/replication-gtids-concepts.html and
// https://mariadb.com/kb/en/gtid/
func (mysql) readLocation(ctx context.Context, q Queryer, _ string) (location Location, err error) {
	if err := query(ctx, q, scanInto(&location.Name), "SELECT coalesce(DATABASE(), '')"); err != nil {
		return location, err
	}
	variables, err := queryMap[string, string](ctx, q, `SHOW GLOBAL VARIABLES WHERE Variable_name IN ('hostname', 'port', 'server_id', 'server_uuid', 'gtid_executed', 'gtid_slave_pos',
  'wsrep_on', 'wsrep_cluster_name', 'group_replication_group_name')`)
	if err != nil {
		return location, err
	}
	// The lineage is the name under which this server appears in its replicas' GTIDs. MariaDB has no server_uuid.
	location.Lineage = cmp.Or(variables["server_uuid"], variables["server_id"])
	location.Server = variables["hostname"] + ":" + variables["port"] + "/" + location.Lineage
	location.Instance = location.Server
	for gtid := range strings.SplitSeq(variables["gtid_executed"], ",") {
		uuid, _, _ := strings.Cut(strings.TrimSpace(gtid), ":")
		if uuid != "" && uuid != location.Lineage {
			location.Ancestors = append(location.Ancestors, uuid)
		}
	}
	for gtid := range strings.SplitSeq(variables["gtid_slave_pos"], ",") {
		if parts := strings.Split(gtid, "-"); len(parts) == 3 {
			serverID := parts[1]
			location.Ancestors = append(location.Ancestors, serverID)
		}
	}
	cluster := variables["group_replication_group_name"]
	if variables["wsrep_on"] == "ON" { // Galera Cluster
		cluster = variables["wsrep_cluster_name"]
	}
	if cluster != "" {
		location.Lineage = cluster
		location.Ancestors = append(location.Ancestors, cluster)
	}
	return location, nil
}
