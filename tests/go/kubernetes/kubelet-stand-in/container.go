// A container: its root file system, environment, user and readiness probe.

package main

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/kubernetes/third_party/forked/golang/expansion"
	"k8s.io/utils/ptr"
)

type container struct {
	pod         *core.Pod
	spec        core.Container
	network     string
	root        string
	environment map[string]string
}

// Reads ConfigMaps and secrets anew, as a kubelet does at every restart.
func newContainer(pod *core.Pod, spec core.Container, network string) (*container, error) {
	c := &container{pod: pod, spec: spec, network: network}
	if err := c.readEnvironment(); err != nil {
		return nil, err
	}
	volumes := map[string]string{}
	for _, volume := range pod.Spec.Volumes {
		path, err := prepareVolume(pod, volume)
		if err != nil {
			return nil, err
		}
		volumes[volume.Name] = path
	}
	c.root = must(os.MkdirTemp(*directory, "root-"))
	run("cp", "--archive", "--link", *image+"/.", c.root)
	c.mount(c.root, "/", "rw")
	check(os.MkdirAll(filepath.Join(c.root, "proc"), 0o755))
	c.mount(hostsDirectory(), "/etc/dns", "ro")
	run("ln", "--symbolic", "--force", "dns/hosts", filepath.Join(c.root, "etc/hosts"))
	for _, mount := range spec.VolumeMounts {
		mode := "rw"
		if mount.ReadOnly {
			mode = "ro"
		}
		c.mount(volumes[mount.Name], mount.MountPath, mode)
	}
	if security := spec.SecurityContext; security != nil && ptr.Deref(security.ReadOnlyRootFilesystem, false) {
		run("mount", "--options", "remount,bind,ro", c.root)
	}
	return c, nil
}

func (c *container) mount(source, inside, mode string) {
	target := filepath.Join(c.root, inside)
	check(os.MkdirAll(target, 0o755))
	run("mount", "--options", "bind,"+mode, source, target)
}

func (c *container) readEnvironment() error {
	c.environment = map[string]string{"PATH": "/usr/local/bin:/usr/bin:/bin"}
	for _, source := range c.spec.EnvFrom {
		found, err := api.CoreV1().ConfigMaps(c.pod.Namespace).Get(ctx, source.ConfigMapRef.Name, meta.GetOptions{})
		if err == nil {
			maps.Copy(c.environment, found.Data)
		} else if !errors.IsNotFound(err) || !ptr.Deref(source.ConfigMapRef.Optional, false) {
			return err
		}
	}
	fields := map[string]string{"metadata.name": c.pod.Name, "metadata.namespace": c.pod.Namespace}
	for _, variable := range c.spec.Env {
		switch from := variable.ValueFrom; {
		case from == nil:
			c.environment[variable.Name] = c.expand(variable.Value)
		case from.FieldRef != nil && fields[from.FieldRef.FieldPath] != "":
			c.environment[variable.Name] = fields[from.FieldRef.FieldPath]
		case from.SecretKeyRef != nil:
			secret, err := api.CoreV1().Secrets(c.pod.Namespace).Get(ctx, from.SecretKeyRef.Name, meta.GetOptions{})
			if err != nil {
				return err
			}
			c.environment[variable.Name] = string(secret.Data[from.SecretKeyRef.Key])
		default:
			return fmt.Errorf("the source of %s is not supported", variable.Name)
		}
	}
	return nil
}

func (c *container) expand(text string) string {
	return expansion.Expand(text, expansion.MappingFuncFor(c.environment))
}

// Returns the container's own process, which runs as PID 1.
func (c *container) mainCommand() *exec.Cmd {
	var words []string
	for _, word := range slices.Concat(c.spec.Command, c.spec.Args) {
		words = append(words, c.expand(word))
	}
	command := c.command(words)
	command.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID}
	return command
}

func (c *container) command(words []string) *exec.Cmd {
	security := c.pod.Spec.SecurityContext
	command := exec.Command("nsenter", append([]string{
		"--net=/run/netns/" + c.network, "unshare", "--mount-proc", "--root=" + c.root,
		fmt.Sprint("--setuid=", ptr.Deref(security.RunAsUser, 0)),
		fmt.Sprint("--setgid=", ptr.Deref(security.RunAsGroup, 0)), "--",
	}, words...)...)
	for name, value := range c.environment {
		command.Env = append(command.Env, name+"="+value)
	}
	return command
}

// Probes once, without the probe's period and thresholds.
func (c *container) isReady(address string) bool {
	probe := c.spec.ReadinessProbe
	if probe == nil {
		return true
	}
	port := probe.HTTPGet.Port.IntVal
	for _, named := range c.spec.Ports {
		if named.Name == probe.HTTPGet.Port.StrVal {
			port = named.ContainerPort
		}
	}
	client := http.Client{Timeout: time.Duration(probe.TimeoutSeconds) * time.Second}
	response, err := client.Get(fmt.Sprintf("http://%s:%d%s", address, port, probe.HTTPGet.Path))
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}
