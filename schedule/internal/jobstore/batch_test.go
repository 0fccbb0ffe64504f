package jobstore

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// Each job in a batch gets the reply and the state that scriptCases expects of a single request.
func TestBatchesAgreeWithSingleRequests(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, seed := range testcost.Seeds(t, 10) {
		for name, batchName := range batchScripts {
			t.Run(fmt.Sprintf("%s/seed %d", batchName, seed), func(t *testing.T) {
				rng := rand.New(rand.NewPCG(seed, 1))
				cases := make([]scriptCase, 2+rng.IntN(3))
				for i := range cases {
					cases[i] = scriptCases[name][rng.IntN(len(scriptCases[name]))]
				}

				checkBatch(t, server, name, cases...)
			})
		}
	}
}

// batchScripts maps each script that has a multi-job variant to that variant.
var batchScripts = map[string]string{"join": "joins", "claim": "claims", "finish": "finishes", "look": "looks"}

// checkBatch sends cases of a script in one batch, each for its own job, and checks the results.
func checkBatch(t *testing.T, server *redistest.Server, name string, cases ...scriptCase) {
	var keys, args []string
	for i, c := range cases {
		jobKeys, jobArgs := c.setUp(t, server, name, strconv.Itoa(i))
		keys = append(keys, jobKeys...)
		args = append(args, jobArgs...)
	}
	countsPerJob := []string{strconv.Itoa(len(keys) / len(cases)), strconv.Itoa(len(args) / len(cases))}

	replies := evalScript(t, server, batchScripts[name], keys, append(countsPerJob, args...)).([]any)

	require.Len(t, replies, len(cases))
	for i, c := range cases {
		c.check(t, server, strconv.Itoa(i), replies[i])
	}
}
