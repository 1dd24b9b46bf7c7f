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
	"strconv"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// KeepRelease reverts the status "uninstalling" of a Helm release. Helm sets that status before it runs the
// pre-delete hook, keeps it if the hook fails, and then refuses to upgrade the release.
func (c *Cluster) KeepRelease(ctx context.Context, release client.ObjectKey) error {
	revisions, err := c.revisions(ctx, release)
	if err != nil {
		return err
	}
	find := func(status string) int {
		return slices.IndexFunc(revisions, func(s corev1.Secret) bool { return s.Labels["status"] == status })
	}

	index := find("uninstalling")
	if index < 0 {
		return errors.New("no Secret holds a revision that is being uninstalled")
	}
	status := "deployed"
	if find("deployed") >= 0 {
		status = "failed" // The last revision never replaced the deployed one.
	}

	revision := &revisions[index]
	record, err := withReleaseStatus(revision.Data["release"], status)
	if err != nil {
		return fmt.Errorf("editing Secret %s: %w", revision.Name, err)
	}
	revision.Data["release"] = record
	revision.Labels["status"] = status
	return c.Update(ctx, revision)
}

// CancelRollback deletes the newest revision of a Helm release if that is a pending rollback. Helm keeps the revision
// if the pre-rollback hook fails. It then refuses upgrades, and a repeated rollback restores the wrong revision.
func (c *Cluster) CancelRollback(ctx context.Context, release client.ObjectKey) error {
	revisions, err := c.revisions(ctx, release)
	if err != nil || len(revisions) == 0 {
		return err
	}

	newest := slices.MaxFunc(revisions, func(a, b corev1.Secret) int { return revisionNumber(&a) - revisionNumber(&b) })
	if newest.Labels["status"] != "pending-rollback" {
		return nil
	}
	return client.IgnoreNotFound(c.Delete(ctx, &newest))
}

// revisions returns the Secrets in which Helm stores the history of a release.
func (c *Cluster) revisions(ctx context.Context, release client.ObjectKey) ([]corev1.Secret, error) {
	list := &corev1.SecretList{}
	err := c.List(ctx, list, client.InNamespace(release.Namespace), client.MatchingLabels{"owner": "helm", "name": release.Name})
	return list.Items, err
}

// revisionNumber returns 0 if the Secret's label is invalid.
func revisionNumber(revision *corev1.Secret) int {
	number, _ := strconv.Atoi(revision.Labels["version"])
	return number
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
