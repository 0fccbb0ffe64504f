package config

import (
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func parseShellJob(script string) (*Schedule, error) {
	file := "schedule: s\njobs:\n- name: a\n  every: 1h\n  shell: " + strconv.Quote(script)
	return ParseSchedule([]byte(file), "s.yaml")
}

func TestShellBlockMustChooseErrexit(t *testing.T) {
	for name, script := range map[string]string{
		"two lines":                    "dump\nupload\n",
		"comment between":              "dump\n# to S3\nupload",
		"quoted programs":              "\"$DUMP\"\n'upload'",
		"background task":              "dump &\nupload",
		"escaped backslash":            "dump \\\\\nupload",
		"operator in a comment":        "dump # a |\nupload",
		"only one failure handled":     "dump || exit\ncompress\nupload",
		"other options":                "set -u -o pipefail\ndump -e\nupload",
		"option of the next command":   "set -u; echo -e a\nupload",
		"argument named set":           "redis-cli set a -e\nupload",
		"set -e in a comment":          "# set -e isn't needed\ndump # it's slow\nupload",
		"set -e in a string":           "echo 'a; set -e'\nupload",
		"shebang, which sh -c ignores": "#!/bin/sh -e\ndump\nupload",
		"here-document":                "psql <<SQL\nit's\nSQL\nupload 'a'",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := parseShellJob(script)

			require.Error(t, err)
			assertPrefix(t, err.Error(), "s.yaml:5:3: shell: ")
			assert.ErrorContains(t, err, `"set -e"`)
			assert.ErrorContains(t, err, `"set +e"`)
		})
	}
}

func TestAcceptedShellBlockRunsUnchanged(t *testing.T) {
	for name, script := range map[string]string{
		"one line":          "dump; upload",
		"comments around":   "# nightly\n\ndump\n  # it's done\n",
		"chain":             "dump && # all of it\n# to S3\n  upload ||\n  alert",
		"pipeline":          "dump |\n  upload",
		"continued line":    "dump \\\n  --tag 'a #b' \\\n  && upload",
		"quoted line break": "psql -c 'a;\nb' -c \"c;\nd\"",
		"set -e":            "set -e\ndump\nupload",
		"set +e":            "set +e\ndump\ncleanup",
		"below a comment":   "#!/bin/sh\n# it's nightly\nset -e # stop early\ndump\nupload",
		"combined options":  "set -Eeuo pipefail; dump\nupload",
		"separate options":  "set -o pipefail -e\ndump\nupload",
		"long option":       "set -o errexit\ndump\nupload",
		"after a command":   "cd /srv && set -e\ndump\nupload",
	} {
		t.Run(name, func(t *testing.T) {
			s, err := parseShellJob(script)

			require.NoError(t, err)
			assert.SliceEqual(t, s.Jobs[0].Args, []string{"sh", "-c", script})
		})
	}
}
