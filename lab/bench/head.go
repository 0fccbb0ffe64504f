package main

import (
	"context"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A head names the command, the versions and the machine of a run.
type head struct {
	Date     string            `json:"date"`
	Took     string            `json:"took"`
	Command  string            `json:"command"`
	Go       string            `json:"go"`
	Redis    string            `json:"redis"`
	Kernel   string            `json:"kernel"`
	CPU      string            `json:"cpu"`
	CPUs     int               `json:"cpus"`
	Versions map[string]string `json:"versions"` // of the libraries
	// How much of the cores other programs used, in per cent: in the median cell and the worst.
	OthersMedian float64 `json:"others_median"`
	OthersWorst  float64 `json:"others_worst"`
}

// measured returns the modules whose versions the report names, in its order.
func measured() []string {
	return []string{
		"github.com/lockkeeper/lockkeeper",
		"github.com/go-redsync/redsync/v4", "github.com/bsm/redislock", "github.com/redis/rueidis/rueidislock",
		"github.com/redis/go-redis/v9", "github.com/redis/rueidis", "github.com/redis/rueidis/rueidiscompat",
	}
}

func newHead(ctx context.Context) head {
	redis, err := rig.RedisVersion(ctx)
	if err != nil {
		redis = err.Error()
	}

	return head{
		Date: time.Now().UTC().Format("2006-01-02 15:04 UTC"),
		Go:   runtime.Version(), Redis: redis, Kernel: rig.Kernel(), CPU: rig.CPUModel(), CPUs: runtime.NumCPU(),
		Versions: versions(),
	}
}

// versions returns the versions of the modules in this program.
func versions() map[string]string {
	found := map[string]string{}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return found
	}

	for _, dep := range info.Deps {
		found[dep.Path] = dep.Version
	}

	// Lockkeeper comes from the tree that the program was built in, whatever version go.mod names.
	found["github.com/lockkeeper/lockkeeper"] = "this tree"
	for _, setting := range info.Settings {
		if setting.Key == "vcs.revision" {
			found["github.com/lockkeeper/lockkeeper"] = "this tree, " + setting.Value
		}
	}

	if found["github.com/redis/rueidis/rueidislock"] == "" { // newer versions are part of the rueidis module
		found["github.com/redis/rueidis/rueidislock"] = found["github.com/redis/rueidis"]
	}

	return found
}
