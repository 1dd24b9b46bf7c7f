#!/usr/bin/env bash
# Usage: hack/release.sh VERSION IMAGE AWS_IMAGE CA_BUNDLE HAPROXY_IMAGE
# Writes the files of a release to bin/release, and publishes nothing. "make release" runs it.
set -euo pipefail

export VERSION=$1
image=$2 aws_image=$3 ca_bundle=$4 haproxy_image=$5 out=bin/release work=bin/goreleaser

if ! goreleaser=$(type -P goreleaser); then
  version=2.11
  prefix=${XDG_CACHE_HOME:-$HOME/.cache}/fairlead/goreleaser-$version
  goreleaser=$prefix/bin/goreleaser
  if [[ ! -x $goreleaser ]]; then
    if ! type micromamba &>/dev/null; then
      echo "GoReleaser not found: put GoReleaser $version or later on PATH, or install micromamba" >&2
      exit 1
    fi
    echo "installing GoReleaser $version in $prefix"
    rm -rf "$prefix"
    micromamba create -y -q -p "$prefix" -c conda-forge "goreleaser=$version"
  fi
fi

"$goreleaser" build --snapshot --clean --parallelism 1 --timeout 2h
rm -rf $out
mv $work/out $out
cp "bin/clusterctl/repository/addon-fairlead/$VERSION"/* $out

go build -C hack/image -o ../../bin/image .
for arch in amd64 arm64; do
  install -m 755 "$out/fairlead-$VERSION-linux-$arch" $work/fairlead
  tar -C $work -cf - fairlead |
    bin/image -o "$out/fairlead-image-$VERSION-$arch.tar" -tag "$image" -arch $arch -entrypoint /fairlead -user 65532:65532
  hack/aws-image.sh "$out/fairlead-aws-$VERSION-linux-$arch" "$ca_bundle" -o "$out/fairlead-aws-image-$VERSION-$arch.tar" -tag "$aws_image" -arch $arch
  install -m 755 "$out/fairlead-haproxy-$VERSION-linux-$arch" $work/fairlead-haproxy
  tar -C $work -cf - fairlead-haproxy |
    bin/image -o "$out/fairlead-haproxy-image-$VERSION-$arch.tar" -tag "$haproxy_image" -arch $arch -entrypoint /fairlead-haproxy -user 65532:65532
done

# The HAProxy provider has one manifest instead of a chart.
for file in providers/haproxy/config/{infrastructure.*,rbac,deployment}.yaml; do
  echo ---
  sed "s|image: fairlead-haproxy\$|image: $haproxy_image|" "$file"
done >"$out/fairlead-haproxy-$VERSION.yaml"
cp providers/haproxy/config/fairlead-haproxy.service $out

# "helm package" cannot set values, so it gets an edited copy of each chart.
for chart in fairlead fairlead-agent fairlead-aws; do
  [[ $chart != fairlead-aws ]] || image=$aws_image
  copy=$work/charts/$chart
  mkdir -p $work/charts
  cp -RL charts/$chart $copy
  sed -i -e "s|^image: \"\"|image: \"$image\"|" -e '1s/ Required\.$//' $copy/values.yaml
  bin/helm package $copy --version "${VERSION#v}" --app-version "$VERSION" --destination $out
done

(cd $out && sha256sum -- * >../goreleaser/checksums.txt)
mv $work/checksums.txt $out
echo "wrote $out"
