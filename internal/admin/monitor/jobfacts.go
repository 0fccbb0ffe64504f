package monitor

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file reads the stored facts about scheduled jobs that only the dashboard needs, and that package schedule
// doesn't export. Package jobstore defines their formats, in state.lua, member.lua and outputs.lua.

var (
	fieldsScript     = script.Load(luaFiles, "fields")
	heartbeatsScript = script.Load(luaFiles, "heartbeats")
)

// outputFieldPrefix and a job's name form the field of a schedule's hash that lists the job's runs with output.
const outputFieldPrefix = "job "

// scheduleKey returns a Redis key of a schedule or, if owner is SCHEDULE/JOB, of a job.
func (c *Collector) scheduleKey(owner, suffix string) string {
	return c.locks.Prefix() + core.ScheduleLockPrefix + owner + "}:" + suffix
}

// readFields returns one value for each field of a hash.
func (c *Collector) readFields(ctx context.Context, key string, fields ...string) ([]string, error) {
	reply, err := fieldsScript.Run(ctx, c.locks.Conn(), &c.shebang, []string{key}, fields)
	if err != nil {
		return nil, err
	}

	values := script.Texts(reply)
	if len(values) != len(fields) {
		return nil, fmt.Errorf("unexpected reply from Redis: %d values for %d fields", len(values), len(fields))
	}

	return values, nil
}

// readTiming reads what explains the gaps between a job's runs.
func (c *Collector) readTiming(ctx context.Context, j ScheduledJob) (timing, error) {
	minHolds := c.minHolds(ctx, j.Schedule.Schedule)
	if minHolds.Err != nil {
		return timing{}, minHolds.Err
	}

	values, err := c.readFields(ctx, c.scheduleKey(j.FullName(), "state"), "since", "switched")
	if err != nil {
		return timing{}, err
	}

	sinceMs, switched := values[0], values[1]
	t := timing{minHold: minHolds.Value[j.Job.Name], since: time.UnixMilli(script.Number(sinceMs))}
	if micros, isResume := strings.CutSuffix(switched, " resumed"); isResume {
		t.resumed = time.UnixMicro(script.Number(micros))
	}

	return t, nil
}

// minHolds returns the MinHold of each job that skips ticks because of it, as its schedulers report it.
func (c *Collector) minHolds(ctx context.Context, name string) Reading[map[string]time.Duration] {
	return get(ctx, c.cache, "min holds "+name, func(ctx context.Context) (map[string]time.Duration, error) {
		reply, err := heartbeatsScript.Run(ctx, c.locks.Conn(), &c.shebang, []string{c.scheduleKey(name, "members")}, nil)
		if err != nil {
			return nil, err
		}

		minHolds := make(map[string]time.Duration)
		pairs := script.Texts(reply)
		for i := 1; i < len(pairs); i += 2 {
			var heartbeat struct {
				MinHoldsMs map[string]int64 `json:"rests"`
			}

			_, encoded, _ := strings.Cut(pairs[i], " ")
			_ = json.Unmarshal([]byte(encoded), &heartbeat) // schedulers ignore a malformed heartbeat too
			for job, ms := range heartbeat.MinHoldsMs {
				minHolds[job] = max(minHolds[job], time.Duration(ms)*time.Millisecond)
			}
		}

		return minHolds, nil
	})
}

// A StoredOutput lists the runs whose output Redis still has.
type StoredOutput struct {
	runIDs map[subject][]string // omits the jobs whose list couldn't be read
}

// MayHave reports whether a run's output is stored, or whether that is unknown.
func (s StoredOutput) MayHave(j ScheduledJob, runID string) bool {
	ids, isKnown := s.runIDs[j.subject()]
	return !isKnown || slices.Contains(ids, runID)
}

// StoredOutput finds the runs of the given jobs that have output, with one request per schedule. The result can change
// without a new run, because the output of other jobs can evict a job's own.
func (c *Collector) StoredOutput(ctx context.Context, jobs []ScheduledJob) StoredOutput {
	fieldsBySchedule := make(map[string][]string)
	for _, j := range jobs {
		name := j.Schedule.Schedule
		fieldsBySchedule[name] = append(fieldsBySchedule[name], outputFieldPrefix+j.Job.Name)
	}

	stored := StoredOutput{runIDs: make(map[subject][]string)}
	var mu sync.Mutex
	var reads sync.WaitGroup
	for name, fields := range fieldsBySchedule {
		slices.Sort(fields) // viewers with the same rows share the result
		reads.Go(func() {
			read := get(ctx, c.cache, fmt.Sprintf("output %q %q", name, fields), func(ctx context.Context) ([]string, error) {
				return c.readFields(ctx, c.scheduleKey(name, "state"), fields...)
			})

			mu.Lock()
			defer mu.Unlock()

			for i, ids := range read.Value {
				job := strings.TrimPrefix(fields[i], outputFieldPrefix)
				stored.runIDs[subject{"schedule", name, job}] = strings.Fields(ids)
			}
		})
	}

	reads.Wait()
	return stored
}
