package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v4"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const packaging = "../../packaging"

func readPackaging(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(packaging, name))
	require.NoError(t, err)
	return string(text)
}

var ourVariable = regexp.MustCompile(`\bLOCKKEEPER_[A-Z_]+`)

// checkVariables wants every variable of ours in a text to be one that the help lists, or that of a flag.
func checkVariables(t *testing.T, where, text string) {
	t.Helper()
	root := commands.Command()
	known := ourVariable.FindAllString(cli.EnvironmentHelp, -1)
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		c.LocalNonPersistentFlags().VisitAll(func(flag *pflag.Flag) { known = append(known, cli.Variable(c, flag)) })
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(root)
	for _, name := range ourVariable.FindAllString(text, -1) {
		if !slices.Contains(known, name) {
			t.Errorf("%s: the program does not know %s", where, name)
		}
	}
}

func TestSystemdUnits(t *testing.T) {
	t.Parallel()
	install := readPackaging(t, "../docs/operations/install.md")
	for _, command := range []string{"flush", "schedule"} {
		name := "systemd/lockkeeper-" + command + "@.service"
		checkUnit(t, name, command)
		if !strings.Contains(install, name) {
			t.Errorf("install.md does not name %s", name)
		}
		if strings.Contains(readPackaging(t, name), "\nType=exec\n") && !strings.Contains(install, "need systemd 240 ") {
			t.Errorf("%s has Type=exec, and install.md does not ask for systemd 240, which introduced it", name)
		}
	}
	// see systemd.service(5)
	assert.Contains(t, readPackaging(t, "systemd/lockkeeper-schedule@.service"), "\nOOMPolicy=continue\n", "without OOMPolicy=continue, one command that runs out of memory stops all jobs")
}

// checkUnit wants a unit to run a command in a way that the program understands. The tests of
// packaging/dist have systemd read it.
func checkUnit(t *testing.T, name, command string) {
	t.Helper()
	text := readPackaging(t, name)
	checkVariables(t, name, text)
	if !strings.Contains(text, "\nAfter=redis.service redis-server.service") { // units stop in reverse order, see systemd.unit(5)
		t.Errorf("%s may stop after a local Redis", name)
	}
	calls := 0
	for line := range strings.Lines(text) {
		if call, ok := strings.CutPrefix(line, "ExecStart="); ok {
			calls += checkCommandLine(t, name, call)
		}
	}
	assert.Equal(t, calls, 1, name)
	assert.Contains(t, text, "=lockkeeper "+command+" run -f /etc/lockkeeper/%i.yaml", name)
}

// A manifest is as much of a Kubernetes object as is checked here.
type manifest struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Strings  map[string]string `json:"stringData"`
	Spec     struct {
		Replicas, MinReadySeconds int

		Template struct {
			Spec struct {
				Containers []struct {
					Args  []string
					Ports []struct {
						Name          string
						ContainerPort int
					}
					ReadinessProbe struct{ HTTPGet struct{ Path, Port string } }
					Env            []struct {
						Name      string
						ValueFrom struct {
							SecretKeyRef struct{ Name, Key string }
						}
					}
				}
			}
		}
	}
}

// manifests reads a file of Kubernetes objects. The keys of one must not come twice.
func manifests(t *testing.T, name string) map[string]manifest {
	t.Helper()
	all := make(map[string]manifest)
	decoder := yaml.NewDecoder(strings.NewReader(readPackaging(t, name)))
	for {
		var object any
		err := decoder.Decode(&object)
		if errors.Is(err, io.EOF) {
			return all
		}
		require.NoError(t, err, name)
		text, err := json.Marshal(object)
		require.NoError(t, err)
		var m manifest
		require.NoError(t, json.Unmarshal(text, &m), name)
		all[m.Kind] = m
	}
}

func TestKubernetesManifest(t *testing.T) {
	t.Parallel()
	flush := checkManifest(t, "kubernetes/flush.yaml", 2)
	_, err := config.Parse([]byte(flush["players.yaml"]), "players.yaml")
	assert.NoError(t, err, "the file of the flush")
	checkManifest(t, "kubernetes/schedule.yaml", 3) // packaging/dist runs its file
}

// checkManifest checks a Deployment, and returns the files of its ConfigMap.
func checkManifest(t *testing.T, name string, replicas int) map[string]string {
	t.Helper()
	checkVariables(t, name, readPackaging(t, name))
	all := manifests(t, name)
	deployment := all["Deployment"]
	require.Equal(t, deployment.Spec.Replicas, replicas, name)
	require.Len(t, deployment.Spec.Template.Spec.Containers, 1, name)
	if deployment.Spec.MinReadySeconds == 0 { // https://kubernetes.io/docs/concepts/workloads/controllers/deployment/#min-ready-seconds
		t.Errorf("%s: without minReadySeconds, an update replaces all pods by ones that can't start", name)
	}
	container := deployment.Spec.Template.Spec.Containers[0]
	if err := understand(container.Args); err != nil || len(container.Args) == 0 {
		t.Errorf("%s: %q: %v", name, container.Args, err)
	}
	probe := container.ReadinessProbe.HTTPGet
	port := container.Ports[0]
	if probe.Path != "/readyz" || probe.Port != port.Name || !strings.Contains(strings.Join(container.Args, " "), fmt.Sprint("--metrics :", port.ContainerPort)) {
		t.Errorf("%s: the readiness probe does not reach the process: %+v", name, container)
	}
	for _, env := range container.Env {
		ref := env.ValueFrom.SecretKeyRef
		if _, ok := all["Secret"].Strings[ref.Key]; ref.Name != "" && (!ok || ref.Name != all["Secret"].Metadata.Name) {
			t.Errorf("%s: %s is from a secret that is not there: %+v", name, env.Name, ref)
		}
	}
	return all["ConfigMap"].Data
}
