// Persistent volumes, secrets and empty directories, each as a directory.

package main

import (
	"fmt"
	"os"
	"path/filepath"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Creates a volume that only this claim can bind.
func provision(claim *core.PersistentVolumeClaim) {
	if claim.Spec.VolumeName != "" {
		return
	}
	volume := &core.PersistentVolume{
		ObjectMeta: meta.ObjectMeta{Name: string(claim.UID)},
		Spec: core.PersistentVolumeSpec{
			Capacity:    claim.Spec.Resources.Requests,
			AccessModes: claim.Spec.AccessModes,
			ClaimRef:    &core.ObjectReference{Namespace: claim.Namespace, Name: claim.Name, UID: claim.UID},
			PersistentVolumeSource: core.PersistentVolumeSource{
				HostPath: &core.HostPathVolumeSource{Path: claimDirectory(claim)},
			},
		},
	}
	_, err := api.CoreV1().PersistentVolumes().Create(ctx, volume, meta.CreateOptions{})
	if !errors.IsAlreadyExists(err) {
		check(err)
	}
}

func claimDirectory(claim *core.PersistentVolumeClaim) string {
	return filepath.Join(*directory, "volumes", string(claim.UID))
}

// Returns the directory of a volume. It belongs to root and the pod's fsGroup.
func prepareVolume(pod *core.Pod, volume core.Volume) (string, error) {
	path := filepath.Join(*directory, "volumes", string(pod.UID)+"-"+volume.Name)
	var files map[string][]byte
	switch {
	case volume.PersistentVolumeClaim != nil:
		claims := api.CoreV1().PersistentVolumeClaims(pod.Namespace)
		claim, err := claims.Get(ctx, volume.PersistentVolumeClaim.ClaimName, meta.GetOptions{})
		if err != nil {
			return "", err
		}
		path = claimDirectory(claim)
	case volume.Secret != nil:
		secret, err := api.CoreV1().Secrets(pod.Namespace).Get(ctx, volume.Secret.SecretName, meta.GetOptions{})
		if err != nil {
			return "", err
		}
		files = secret.Data
	case volume.EmptyDir == nil:
		return "", fmt.Errorf("the type of the volume %s is not supported", volume.Name)
	}
	check(os.MkdirAll(path, 0o755))
	if group := pod.Spec.SecurityContext.FSGroup; group != nil {
		check(os.Chown(path, 0, int(*group)))
		check(os.Chmod(path, 0o775|os.ModeSetgid))
	}
	for name, data := range files {
		check(os.WriteFile(filepath.Join(path, name), data, os.FileMode(*volume.Secret.DefaultMode)))
	}
	return path, nil
}
