package sqltest

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// StartGalera starts a dedicated MariaDB Galera cluster, in which every node accepts writes. Nodes can be paused, but
// not restarted.
func StartGalera(tb testing.TB, nodes int) []*Server {
	tb.Helper()
	testcost.Long(tb, "the tests on Galera")
	cluster, err := runGalera(tb.Context(), nodes)
	if err != nil {
		skipOrFail(tb, err)
	}

	for _, s := range cluster {
		closeAfter(tb, s)
	}

	return cluster
}

// runGalera starts all nodes concurrently. It retries with new ports if another program binds one first.
func runGalera(ctx context.Context, nodes int) ([]*Server, error) {
	library, err := findGalera()
	if err != nil {
		return nil, err
	}

	for attempt := 1; ; attempt++ {
		cluster, err := runNodes(ctx, library, nodes)
		if err == nil || attempt == 5 || !strings.Contains(err.Error(), "Address already in use") {
			return cluster, err
		}
	}
}

func findGalera() (string, error) {
	const where = "/usr/lib*/galera*/libgalera_smm.so"
	found, err := filepath.Glob(where)
	if err != nil || len(found) == 0 {
		return "", fmt.Errorf("%w: Galera (%s), which make deps-all installs", errors.Join(ErrNotInstalled, err), where)
	}

	return found[len(found)-1], nil
}

// runNodes starts the nodes of a cluster. If one fails, it stops the others, which would otherwise wait for it.
func runNodes(ctx context.Context, library string, nodes int) ([]*Server, error) {
	var ports reservations
	defer ports.release() // by then, the nodes have bound the ports

	members, err := newMembers(library, nodes, &ports)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	cluster, errs := make([]*Server, nodes), make([]error, nodes)
	var wg sync.WaitGroup
	for i, member := range members {
		wg.Go(func() {
			if cluster[i], errs[i] = Run(ctx, MariaDB, member); errs[i] != nil {
				cancel()
			}
		})
	}

	wg.Wait()
	for i, s := range cluster {
		if errs[i] == nil { // don't evict nodes on a busy host; setting this earlier would slow down startup
			errs[i] = s.Exec(ctx, "", "SET GLOBAL wsrep_provider_options = 'evs.inactive_timeout=PT60S;evs.suspect_timeout=PT60S'")
		}
	}

	if err := errors.Join(errs...); err != nil {
		for _, s := range cluster {
			if s != nil {
				err = errors.Join(err, s.Close())
			}
		}

		return nil, err
	}

	return cluster, nil
}

// newMembers returns the options of each node of a new cluster.
//
// The nodes start as if recovering from the outage of an entire idle cluster. They have the same state (grastate.dat)
// and membership (gvwstate.dat), so the cluster forms without a state transfer once all are up. See pc.recovery:
// https://mariadb.com/docs/reference/mdb/wsrep_provider_options/pc.recovery/
func newMembers(library string, nodes int, ports *reservations) ([]Option, error) {
	const state = "# GALERA saved state\nversion: 2.1\nuuid: 11111111-1111-11f0-8000-000000000000\nseqno: 0\nsafe_to_bootstrap: 0\n"
	id := func(i int) string { return fmt.Sprintf("22222222-2222-11f0-8000-%012d", i+1) }
	addresses, view := make([]string, nodes), "#vwbeg\nview_id: 3 "+id(0)+" 1\nbootstrap: 0\n"
	for i := range nodes {
		port, err := ports.reserve()
		if err != nil {
			return nil, err
		}

		addresses[i] = fmt.Sprint("127.0.0.1:", port)
		view += "member: " + id(i) + " 0\n"
	}

	name := rand.Text() // a unique name rejects stray nodes from other clusters
	members := make([]Option, nodes)
	for i := range members {
		members[i] = func(s *Server) {
			s.files = map[string]string{"grastate.dat": state, "gvwstate.dat": "my_uuid: " + id(i) + "\n" + view + "#vwend\n"}
			s.args = append(s.args, "--wsrep-on=ON", "--wsrep-provider="+library,
				"--wsrep-cluster-name="+name, "--wsrep-cluster-address=gcomm://"+strings.Join(addresses, ","),
				"--wsrep-node-address=127.0.0.1", "--wsrep-sst-method=skip",
				"--wsrep-provider-options=gmcast.listen_addr=tcp://"+addresses[i]+";gcache.size=16M;pc.wait_prim_timeout=PT60S",
				"--loose-plugin-wsrep-provider=OFF", // MariaDB 11's plugin makes wsrep_provider_options read-only
				"--binlog-format=ROW", "--innodb-autoinc-lock-mode=2")
		}
	}

	return members, nil
}
