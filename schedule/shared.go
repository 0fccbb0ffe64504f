package schedule

import (
	"crypto/rand"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// shared is what the jobs of one scheduler have in common.
type shared struct {
	cfg      Config
	locks    *lockkeeper.Client
	store    *jobstore.Store
	uploader uploader
	id       string        // among the members
	hash     string        // of the jobs
	heard    chan struct{} // wakes report: the subscription is there, perhaps again
}

func newShared(locks *lockkeeper.Client, cfg Config, jobs []Job) *shared {
	s := &shared{
		cfg:   cfg,
		locks: locks,
		store: jobstore.New(locks, cfg.Name, cfg.Runs),
		id:    rand.Text()[:13],
		hash:  hashOf(jobs),
		heard: make(chan struct{}, 1),
	}
	s.uploader = uploader{store: s.store, cfg: &s.cfg, wake: make(chan struct{}, 1)}
	return s
}
