// Command image builds a container image without a container engine. It reads the root
// file system as a tar stream on standard input and adds Mozilla's CA bundle as a base layer.
package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"testing/fstest"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func run() error {
	var (
		tag        = flag.String("tag", "", "image name and tag")
		output     = flag.String("o", "", "write the image to this file, in the format of docker save")
		push       = flag.Bool("push", false, "also push the image, with the credentials of docker or podman login")
		compress   = flag.Bool("compress", false, "compress the layers, as -push does")
		entrypoint = flag.String("entrypoint", "", "command and arguments, separated by spaces")
		user       = flag.String("user", "", "UID:GID to run as")
		arch       = flag.String("arch", runtime.GOARCH, "CPU architecture of the files")
	)
	flag.Parse()
	ref, err := name.NewTag(*tag)
	if err != nil {
		return fmt.Errorf("invalid image name %q: %w", *tag, err)
	}
	files, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	certificates, err := caLayer()
	if err != nil {
		return err
	}
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: "linux", Architecture: *arch, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{Entrypoint: strings.Fields(*entrypoint), User: *user, Env: []string{"PATH=/bin"}},
	})
	if err != nil {
		return err
	}
	level := gzip.NoCompression // Compression only slows down a local import.
	if *push || *compress {
		level = gzip.DefaultCompression
	}
	for _, content := range [][]byte{certificates, files} {
		open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil }
		layer, err := tarball.LayerFromOpener(open, tarball.WithCompressionLevel(level))
		if err != nil {
			return err
		}
		if img, err = mutate.AppendLayers(img, layer); err != nil {
			return err
		}
	}
	if err := tarball.WriteToFile(*output, ref, img); err != nil || !*push {
		return err
	}
	return remote.Write(ref, img, remote.WithAuthFromKeychain(authn.DefaultKeychain))
}

// caLayer returns a tar archive with the CA bundle where Go's crypto/x509 looks for it.
func caLayer() ([]byte, error) {
	var roots []byte
	for root := range bundle.Roots() {
		if root.Constraint == nil { // Skip CAs that Mozilla trusts only with restrictions, which PEM cannot express.
			roots = append(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	err := errors.Join(w.AddFS(fstest.MapFS{"etc/ssl/certs/ca-certificates.crt": {Data: roots, Mode: 0o644}}), w.Close())
	return out.Bytes(), err
}
