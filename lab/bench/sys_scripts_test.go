package main

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestLastCycleIgnoresReleasesOfEarlierOwners(t *testing.T) {
	var (
		acquireOld = scriptRequest{sha: "acquire", args: []string{"lk1:old:"}}
		releaseOld = scriptRequest{sha: "release", args: []string{"lk1:old:"}}
		acquireNew = scriptRequest{sha: "acquire", args: []string{"lk1:new:"}}
		releaseNew = scriptRequest{sha: "release", args: []string{"lk1:new:"}}
	)
	tests := map[string][]scriptRequest{
		"no repeated release":               {acquireOld, releaseOld, acquireNew, releaseNew},
		"repeated release during the cycle": {acquireOld, releaseOld, acquireNew, releaseOld, releaseNew},
		"repeated release after the cycle":  {acquireOld, releaseOld, acquireNew, releaseNew, releaseOld},
	}
	for name, requests := range tests {
		t.Run(name, func(t *testing.T) {
			conn := &recordingConn{requests: requests}

			acquire, release := conn.lastCycle()

			assert.Equal(t, acquire.sha, acquireNew.sha)
			assert.SliceEqual(t, acquire.args, acquireNew.args)
			assert.Equal(t, release.sha, releaseNew.sha)
			assert.SliceEqual(t, release.args, releaseNew.args)
		})
	}
}
