package config

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestMisplacedSettingSaysWhereItBelongs(t *testing.T) {
	const mapping = "job: j\nmappings:\n- keys: 'k:{id}'\n  table: t\n  key: {id: int64}\n"
	const job = "schedule: s\njobs:\n- name: a\n  every: 1m\n  run: [date]\n"
	for name, tt := range map[string]struct{ file, want string }{
		"file setting in a mapping":   {file: mapping + "  interval: 1s", want: "at the top level of the file"},
		"mapping setting in the file": {file: mapping + "follow: true", want: "directly in a mapping"},
		"column setting in a mapping": {file: mapping + "  merge: add", want: "in a column's definition"},
		"column setting as a column":  {file: mapping + "  columns: {n: int64, merge: add}", want: "in a column's"},
		"each setting in a mapping":   {file: mapping + "  oldest: right", want: `under a mapping's "each"`},
		"scan setting in a mapping":   {file: mapping + "  deletes: 5%", want: `under a mapping's "scan"`},
		"valid at two levels":         {file: mapping + "absent: keep", want: "directly in a mapping or in a column's"},
		"possibly misspelled":         {file: mapping + "  value: n", want: `under a mapping's "each", or did you mean`},
		"job setting in the file":     {file: job + "timeout: 1m", want: `in a job under "jobs"`},
		"file setting in a job":       {file: job + "  ttl: 1m", want: "at the top level of the file; valid keys here"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Parse([]byte(tt.file), "f.yaml")
			if IsSchedule([]byte(tt.file)) {
				_, err = ParseSchedule([]byte(tt.file), "f.yaml")
			}

			assert.ErrorContains(t, err, "it belongs "+tt.want)
		})
	}
}

// A Kubernetes CronJob has its cron expression in "schedule".
func TestScheduleKeyOfAJobSuggestsCron(t *testing.T) {
	const file = "schedule: s\njobs:\n- name: a\n  schedule: '0 9 * * *'\n  run: [date]\n"

	_, err := ParseSchedule([]byte(file), "f.yaml")

	assert.ErrorContains(t, err, `use "cron" for a job's times`)
}
