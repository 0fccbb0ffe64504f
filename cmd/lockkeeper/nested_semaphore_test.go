package main

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func TestNestedRunOnJobsSemaphoreFailsInsteadOfDeadlocking(t *testing.T) {
	t.Parallel()
	env := []string{"LOCKKEEPER_REDIS=" + redistest.Start(t).URL()}
	job := "{name: a, every: 100ms, semaphore: db, run: [" + clitest.Command(t, nil).Path + ", run, --slots, 1, db, --, date]}"
	file := clitest.WriteFile(t, "s.yaml", "schedule: s\nsemaphores: {db: 1}\njobs: ["+job+"]")

	scheduler := clitest.Start(t, env, "schedule", "run", "-f", file)

	scheduler.WaitForLog("remove the nested lockkeeper run")
}
