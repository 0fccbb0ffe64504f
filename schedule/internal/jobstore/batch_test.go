package jobstore

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// Each job in a batch gets the reply and the state that TestScripts requires of a single request.
func TestBatchesAgreeWithSingleRequests(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, seed := range testcost.Seeds(t, 10) {
		for name, batchName := range plurals {
			rng := rand.New(rand.NewPCG(seed, 1))
			jobs := make([]scriptCase, 2+rng.IntN(3))
			var keys, args []string
			for i := range jobs {
				jobs[i] = scriptCases[name][rng.IntN(len(scriptCases[name]))]
				ownKeys, ownArgs := jobs[i].setUp(t, server, name, strconv.Itoa(i))
				keys = append(keys, ownKeys...)
				args = append(args, ownArgs...)
			}
			eval := []string{"EVAL", loadScript(batchName).Source(), strconv.Itoa(len(keys))}
			sizes := []string{strconv.Itoa(len(keys) / len(jobs)), strconv.Itoa(len(args) / len(jobs))}
			replies := server.Do(t, slices.Concat(eval, keys, sizes, args)...).([]any)
			for i, c := range jobs {
				if c.after == unchanged {
					c.after = c.before
				}
				reply := nameTimes(fmt.Sprint(replies[i]))
				if after := readJob(t, server, strconv.Itoa(i)); !strings.HasPrefix(reply, c.reply) || after != c.after {
					t.Errorf("seed %d, %s, %s:\ngot  %s and %q\nwant %s and %q", seed, batchName, c.what, reply, after, c.reply, c.after)
				}
			}
		}
	}
}
