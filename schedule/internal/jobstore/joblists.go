package jobstore

import (
	"context"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/schedulerules"
)

// A JobList names the jobs in one version of a schedule.
type JobList struct {
	Names map[string]bool // including former names
	Seen  time.Time       // when a scheduler last ran this version, on the Redis clock
}

// JobLists returns the lists of the most recent schedulers, keyed by Heartbeat.Hash.
func (s *Store) JobLists(ctx context.Context) (map[string]JobList, error) {
	reply, err := s.eval(ctx, jobListsScript, s.jobListsKeys(), "")
	if err != nil {
		return nil, err
	}

	lists := make(map[string]JobList)
	fields := script.Texts(reply)
	for i := 0; i+1 < len(fields); i += 2 {
		us, names, _ := strings.Cut(fields[i+1], " ")
		list := JobList{Names: make(map[string]bool), Seen: time.UnixMicro(number(us))}
		for name := range strings.FieldsSeq(names) {
			list.Names[name] = true
		}

		lists[fields[i]] = list
	}

	return lists, nil
}

// SaveJobList records that a scheduler is running the named jobs.
func (s *Store) SaveJobList(ctx context.Context, hash string, names []string) error {
	_, err := s.eval(ctx, jobListsScript, s.jobListsKeys(), hash, strings.Join(names, " "), millis(heartbeatTTL), millis(stateTTL))
	return err
}

func (s *Store) jobListsKeys() []string {
	return []string{schedulerules.JobListsKey(s.locks.Prefix(), s.schedule)}
}
