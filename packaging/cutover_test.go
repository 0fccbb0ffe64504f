package packaging_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const cutoverGuide = "docs/guides/flush-cutover.md"

// sectionMapping returns the only YAML block in a section of the flush guide.
func sectionMapping(t *testing.T, section string) string {
	t.Helper()
	var found []string
	for _, b := range blocksOf(t, flushGuide) {
		if b.heading == section && b.language == "yaml" {
			found = append(found, b.text)
		}
	}
	require.Len(t, found, 1, section)
	return found[0]
}

// cutoverActions matches the instructions whose order decides whether a removed like keeps its row.
var cutoverActions = regexp.MustCompile("`pause --reason cutover`|start the workers with `run`|Disable the old job|`resume`")

// cutOver moves like rows and their counts from a hand-written job, in the order of the guide. Two sets lose their last
// member after that job's last run.
func cutOver(k *task) {
	const header = "database: sqlite:blog.db\nttl: 1h\ninterval: 100ms\nmappings:\n"
	k.write("likes.yaml", "job: likes\n"+header+sectionMapping(k.T, "Likes"))
	k.write("counts.yaml", "job: counts\n"+header+sectionMapping(k.T, "Like counts"))
	k.sqlite("CREATE TABLE posts (id INTEGER PRIMARY KEY, likes INTEGER); INSERT INTO posts VALUES (7, 2), (8, 1), (9, 0)")
	k.sqlite("CREATE TABLE likes (post_id INTEGER, user_id INTEGER, PRIMARY KEY (post_id, user_id))")
	k.sqlite("INSERT INTO likes VALUES (7, 1), (7, 2), (8, 1)")
	k.redis("SADD likes:7 1 2")
	k.redis("SADD likes:8 1")
	onBothJobs := func(command string) {
		k.mustRun("lockkeeper flush " + command + " -f likes.yaml && lockkeeper flush " + command + " -f counts.yaml")
	}
	page, err := os.ReadFile("../" + cutoverGuide)
	require.NoError(k, err)
	_, steps, _ := strings.Cut(string(page), "## Cut over")

	onBothJobs("migrate")
	onBothJobs("plan")
	onBothJobs("verify")
	for _, action := range cutoverActions.FindAllString(steps, -1) {
		switch action {
		case "start the workers with `run`":
			k.serve("lockkeeper flush run -f likes.yaml counts.yaml", workerReady, 1)
			k.awaitState("likes", "\nSCAN ")
			k.awaitState("counts", "\nSCAN ")
		case "Disable the old job":
			k.redis("SADD likes:9 1")
			k.waitFor("both jobs have noticed the new set", func() bool {
				return k.redis("ZSCORE 'lockkeeper:flush:{likes}:dirty' likes:9") != "" &&
					k.redis("ZSCORE 'lockkeeper:flush:{counts}:dirty' likes:9") != ""
			})
			k.sqlite("INSERT INTO likes VALUES (9, 1); UPDATE posts SET likes = 1 WHERE id = 9") // its last run
			k.redis("SREM likes:8 1")
			k.redis("SREM likes:9 1")
		default:
			onBothJobs(strings.Trim(action, "`"))
		}
	}

	onBothJobs("drain")
	onBothJobs("status --check")
	onBothJobs("verify")
	assert.Equal(k, k.sqlite("SELECT post_id, user_id FROM likes ORDER BY 1, 2"), "7|1\n7|2")
	assert.Equal(k, k.sqlite("SELECT likes FROM posts ORDER BY id"), "2\n0\n0")
}
