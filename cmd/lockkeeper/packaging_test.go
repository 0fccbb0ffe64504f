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

// checkVariables checks that each LOCKKEEPER_ variable in text is listed in the help or belongs to a flag.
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
		assert.True(t, slices.Contains(known, name), where+": unknown variable "+name)
	}
}

func TestSystemdUnitsAreValidAndDocumented(t *testing.T) {
	t.Parallel()
	install := readPackaging(t, "../docs/operations/install.md")
	for _, command := range []string{"flush", "schedule"} {
		name := "systemd/lockkeeper-" + command + "@.service"
		checkUnit(t, name, command)
		assert.Contains(t, install, name)
		if strings.Contains(readPackaging(t, name), "\nType=exec\n") {
			assert.Contains(t, install, "need systemd 240 ", name+" uses Type=exec, which systemd 240 introduced")
		}
	}

	// See systemd.service(5).
	assert.Contains(t, readPackaging(t, "systemd/lockkeeper-schedule@.service"), "\nOOMPolicy=continue\n",
		"without OOMPolicy=continue, one command that runs out of memory stops all jobs")
}

// checkUnit checks that a unit runs command with valid arguments. The tests in packaging/dist load it into systemd.
func checkUnit(t *testing.T, name, command string) {
	t.Helper()
	text := readPackaging(t, name)
	checkVariables(t, name, text)
	// Units stop in reverse order; see systemd.unit(5).
	assert.Contains(t, text, "\nAfter=redis.service redis-server.service", name+" must stop before a local Redis")

	calls := 0
	for line := range strings.Lines(text) {
		if call, ok := strings.CutPrefix(line, "ExecStart="); ok {
			calls += checkCommandLine(t, name, call)
		}
	}
	assert.Equal(t, calls, 1, "lockkeeper invocations in "+name)
	assert.Contains(t, text, "=lockkeeper "+command+" run -f /etc/lockkeeper/%i.yaml", name)
}

// A manifest holds the fields of a Kubernetes object that these tests check.
type manifest struct {
	Kind     string
	Metadata struct{ Name string }
	Data     map[string]string
	Strings  map[string]string `json:"stringData"`
	Spec     struct {
		Replicas, MinReadySeconds int

		Template struct {
			Spec struct {
				Volumes []struct {
					Name     string
					EmptyDir *struct{}
				}
				Containers []struct {
					VolumeMounts []struct{ Name, MountPath string }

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

// readManifests returns the Kubernetes objects in a file by kind. It rejects duplicate YAML keys.
func readManifests(t *testing.T, name string) map[string]manifest {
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

func TestKubernetesManifestsAreConsistent(t *testing.T) {
	t.Parallel()
	const flushReplicas, scheduleReplicas = 2, 3

	files := checkManifest(t, "kubernetes/flush.yaml", flushReplicas)
	_, err := config.Parse([]byte(files["players.yaml"]), "players.yaml")
	assert.NoError(t, err)

	checkManifest(t, "kubernetes/schedule.yaml", scheduleReplicas) // packaging/dist runs its config file
}

// The pod's root file system is read-only, and programs such as mktemp and sort write to /tmp.
func TestSchedulerPodHasWritableTmp(t *testing.T) {
	t.Parallel()
	pod := readManifests(t, "kubernetes/schedule.yaml")["Deployment"].Spec.Template.Spec

	var writable []string
	for _, volume := range pod.Volumes {
		for _, mount := range pod.Containers[0].VolumeMounts {
			if mount.Name == volume.Name && volume.EmptyDir != nil {
				writable = append(writable, mount.MountPath)
			}
		}
	}

	assert.SliceEqual(t, writable, []string{"/tmp"})
}

// checkManifest checks a Deployment, and returns the files of its ConfigMap.
func checkManifest(t *testing.T, name string, replicas int) map[string]string {
	t.Helper()
	checkVariables(t, name, readPackaging(t, name))
	all := readManifests(t, name)
	deployment := all["Deployment"]
	require.Equal(t, deployment.Spec.Replicas, replicas, name)
	require.Len(t, deployment.Spec.Template.Spec.Containers, 1, name)
	// https://kubernetes.io/docs/concepts/workloads/controllers/deployment/#min-ready-seconds
	assert.NotEqual(t, deployment.Spec.MinReadySeconds, 0, name, "an update could replace all pods with broken ones")

	container := deployment.Spec.Template.Spec.Containers[0]
	assert.NotEqual(t, len(container.Args), 0, name)
	assert.NoError(t, parseArgs(container.Args), name, container.Args)

	probe := container.ReadinessProbe.HTTPGet
	port := container.Ports[0]
	assert.Equal(t, probe.Path, "/readyz", name)
	assert.Equal(t, probe.Port, port.Name, name)
	assert.Contains(t, strings.Join(container.Args, " "), fmt.Sprint("--metrics :", port.ContainerPort), name)

	for _, env := range container.Env {
		if ref := env.ValueFrom.SecretKeyRef; ref.Name != "" {
			assert.Equal(t, ref.Name, all["Secret"].Metadata.Name, name, env.Name)
			_, hasKey := all["Secret"].Strings[ref.Key]
			assert.True(t, hasKey, name+": the Secret must have the key "+ref.Key)
		}
	}
	return all["ConfigMap"].Data
}
