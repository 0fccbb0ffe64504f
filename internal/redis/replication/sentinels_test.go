package replication

import (
	"context"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A mockSentinel knows a primary and one other Sentinel, by their run IDs. The zero value is down.
type mockSentinel struct{ primary, peer, peerHost string }

// serve answers one round, so that the next one dials again.
func (m mockSentinel) serve(conn net.Conn) {
	defer conn.Close()

	if _, err := conn.Read(make([]byte, 1024)); err != nil {
		return
	}

	const replicas = "*0\r\n"
	primary := fmt.Sprintf("*2\r\n+runid\r\n+%s\r\n", m.primary)
	peers := fmt.Sprintf("*1\r\n*6\r\n+runid\r\n+%s\r\n+ip\r\n+%s\r\n+port\r\n+1\r\n", m.peer, m.peerHost)
	_, _ = io.WriteString(conn, replicas+primary+peers)
}

// A deployment has the Sentinels at a configured and at a discovered address.
type deployment struct{ configured, discovered mockSentinel }

func (d *deployment) dial(_ context.Context, _, addr string) (net.Conn, error) {
	sentinel := map[string]mockSentinel{"configured:1": d.configured, "discovered:1": d.discovered}[addr]
	if sentinel == (mockSentinel{}) {
		return nil, fmt.Errorf("%s is down", addr)
	}

	client, server := net.Pipe()
	go sentinel.serve(server)
	return client, nil
}

func TestQueryIgnoresOnlySentinelsOfOtherDeployments(t *testing.T) {
	first := mockSentinel{primary: "ours", peer: "second", peerHost: "discovered"}
	second := mockSentinel{primary: "ours", peer: "first", peerHost: "configured"}
	stranger := mockSentinel{primary: "theirs", peer: "their peer", peerHost: "elsewhere"}
	stale := mockSentinel{primary: "dead", peer: "gone", peerHost: "discovered"}
	healthy := deployment{configured: first, discovered: second}

	for name, tt := range map[string]struct {
		rounds        []deployment
		wantPrimaries []string // in the last round
	}{
		"discovered address is reused": {
			rounds:        []deployment{healthy, {configured: first, discovered: stranger}},
			wantPrimaries: []string{"ours"},
		},
		"address is reused before its discovery": {
			rounds:        []deployment{{configured: first, discovered: stranger}},
			wantPrimaries: []string{"ours"},
		},
		"only the reused address responds": {
			rounds:        []deployment{healthy, {configured: first}, {discovered: stranger}},
			wantPrimaries: []string{"ours"},
		},
		"address returns to the deployment": {
			rounds:        []deployment{{configured: first, discovered: stranger}, healthy},
			wantPrimaries: []string{"ours", "ours"},
		},
		"configured Sentinel has lost its state": {
			rounds:        []deployment{healthy, {configured: stale}, {configured: stale, discovered: second}},
			wantPrimaries: []string{"dead", "ours"},
		},
		"primary restarts while the configured Sentinel is down": {
			rounds:        []deployment{healthy, {discovered: mockSentinel{primary: "restarted", peer: "first", peerHost: "configured"}}},
			wantPrimaries: []string{"restarted"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var current deployment
				s := newSentinels(SentinelConfig{Name: "mymaster", Addrs: []string{"configured:1"}, Dial: current.dial})
				defer s.close()

				var views Views
				for _, current = range tt.rounds {
					time.Sleep(time.Minute)
					var err error
					views, err = s.query(t.Context())
					require.NoError(t, err)
				}

				var primaries []string
				for _, v := range views {
					primaries = append(primaries, v.Primary["runid"])
				}
				assert.SliceEqual(t, primaries, tt.wantPrimaries)
				assert.Equal(t, len(s.links), 2, "the peers of another deployment must not be discovered")
			})
		})
	}
}
