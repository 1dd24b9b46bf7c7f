package install

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// KeepRelease reverts the status "uninstalling" of a Helm release. Helm sets that status before it runs the
// pre-delete hook, keeps it if the hook fails, and then refuses to upgrade the release.
func (c *Cluster) KeepRelease(ctx context.Context, release client.ObjectKey) error {
	revisions := &corev1.SecretList{}
	selector := client.MatchingLabels{"owner": "helm", "name": release.Name}
	if err := c.List(ctx, revisions, client.InNamespace(release.Namespace), selector); err != nil {
		return err
	}
	find := func(status string) int {
		return slices.IndexFunc(revisions.Items, func(s corev1.Secret) bool { return s.Labels["status"] == status })
	}

	index := find("uninstalling")
	if index < 0 {
		return errors.New("no Secret holds a revision that is being uninstalled")
	}
	status := "deployed"
	if find("deployed") >= 0 {
		status = "failed" // The last revision never replaced the deployed one.
	}

	revision := &revisions.Items[index]
	record, err := withReleaseStatus(revision.Data["release"], status)
	if err != nil {
		return fmt.Errorf("editing Secret %s: %w", revision.Name, err)
	}
	revision.Data["release"] = record
	revision.Labels["status"] = status
	return c.Update(ctx, revision)
}

// withReleaseStatus changes the status in Helm's record of a revision, which is JSON in gzip in base64.
func withReleaseStatus(record []byte, status string) ([]byte, error) {
	reader, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, bytes.NewReader(record)))
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(reader)
	decoder.UseNumber()
	var release map[string]any
	if err := decoder.Decode(&release); err != nil {
		return nil, err
	}

	info, ok := release["info"].(map[string]any)
	if !ok {
		return nil, errors.New("the release has an unknown format")
	}
	info["status"] = status
	info["description"] = "Not uninstalled, because load balancers were in use"
	delete(info, "deleted")

	var compressed bytes.Buffer
	writer := gzip.NewWriter(&compressed)
	if err := json.NewEncoder(writer).Encode(release); err != nil {
		return nil, err
	}
	if err := writer.Close(); err != nil {
		return nil, err
	}
	return base64.StdEncoding.AppendEncode(nil, compressed.Bytes()), nil
}
