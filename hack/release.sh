#!/usr/bin/env bash
# Publishes a release to REGISTRY, and writes its files to bin/release. "make release" runs it, and
# docs/releasing.md describes the variables.
#
# GoReleaser runs twice, because its checksums cover the charts and manifests. Those contain the
# digests of the images, which in turn contain its binaries.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
umask 022 # File modes are part of an image's digest.

out=bin/release dist=bin/goreleaser work=bin/release-work
files=$work/files bundle=$work/bundle
images=(fairlead fairlead-aws fairlead-haproxy)
charts=(fairlead fairlead-agent fairlead-aws)
declare -A pinned # The reference of each image, with its tag and digest.
unpublished_charts=()
envoy_manifest=config/proxy-envoy/envoy.yaml

fail() {
  echo "release: $*" >&2
  exit 1
}

check_input() {
  local number='(0|[1-9][0-9]*)' commit
  local identifier="($number|[0-9]*[A-Za-z-][0-9A-Za-z-]*)"
  [[ ${VERSION:-} =~ ^v$number\.$number\.$number(-$identifier(\.$identifier)*)?$ ]] ||
    fail "set VERSION to a version such as v0.1.0 or v0.1.0-rc.1"
  # Container tools would take a host without a dot or port for a user of Docker Hub.
  [[ ${REGISTRY:-} =~ ^[a-z0-9-]+[.:][a-z0-9.:-]+(/[a-z0-9._-]+)*$ ]] ||
    fail "set REGISTRY to a host and path in lowercase, such as registry.example.com/fairlead"

  if commit=$(git rev-parse --quiet --verify "refs/tags/$VERSION^{commit}"); then
    [[ $commit == "$(git rev-parse HEAD)" ]] || fail "the tag $VERSION names another commit; check it out"
    [[ -z $(git status --porcelain) ]] || fail "the working tree differs from the tag $VERSION; see git status"
  fi
  if [[ ${GITHUB_RELEASE:-} == true ]]; then
    [[ $commit ]] || fail "a GitHub release needs the tag $VERSION"
    [[ ${GITHUB_TOKEN:-} && ${DOWNLOAD_URL:-} ]] || fail "a GitHub release needs GITHUB_TOKEN and DOWNLOAD_URL"
    [[ $(release_notes) ]] || fail "CHANGELOG.md has no section \"## $VERSION\""
    hack/release-check.sh
  fi
}

release_notes() {
  awk -v version="${VERSION#v}" '/^## / {gsub(/^\[?v?|\]$/, "", $2); found = ($2 == version); next} found' CHANGELOG.md
}

prepare() {
  make -s release-tools components gateway-api VERSION="$VERSION"
  export PATH=$PWD/bin/tools:$PATH GORELEASER_CURRENT_TAG=$VERSION DOWNLOAD_URL=${DOWNLOAD_URL:-file://$PWD/$out}
  if [[ ${SIGN:-keyless} != keyless ]]; then
    # Keep private releases out of Sigstore's public log.
    export COSIGN_KEY=$SIGN COSIGN_USE_SIGNING_CONFIG=false COSIGN_TLOG_UPLOAD=false
  fi
  rm -rf $work
  mkdir -p $files $bundle/bin/charts $work/{charts,published}

  # GoReleaser has no templates for targets.
  local entry
  cp .goreleaser.yaml $work/goreleaser.yaml
  for entry in ${TARGETS:-}; do
    grep -qx -- "- id: ${entry%=*}" .goreleaser.yaml || fail "TARGETS: .goreleaser.yaml has no build ${entry%=*}"
    sed -i "/^- id: ${entry%=*}\$/,/targets:/ s/targets: .*/targets: [${entry#*=}]/" $work/goreleaser.yaml
  done
}

run_goreleaser() {
  goreleaser "$@" --config $work/goreleaser.yaml --clean --parallelism 1 --timeout 4h
}

# published_digest REFERENCE prints nothing if the registry confirms that it has no such tag.
published_digest() {
  crane digest "$1" 2>$work/error || grep -qE 'MANIFEST_UNKNOWN|NAME_UNKNOWN|NOT_FOUND' $work/error ||
    fail "cannot tell whether $1 exists: $(<$work/error)"
}

# check_envoy_digest refuses a digest that belongs to another version of Envoy, or to only one platform.
check_envoy_digest() {
  [[ ${ENVOY_IMAGE:-} ]] || return 0
  local image digest
  image=$(sed -n 's/^ *image: //p' $envoy_manifest)
  digest=$(crane digest "$image") || fail "cannot check ENVOY_IMAGE, because the digest of $image is unavailable"
  [[ $ENVOY_IMAGE == "$image@$digest" ]] || fail "ENVOY_IMAGE is $ENVOY_IMAGE, but Envoy's registry has $image@$digest"
}

# pin_envoy DIRECTORY edits a copy of Envoy's manifest. The original has only a tag, because the tests
# give that tag to an image that they build.
pin_envoy() {
  [[ -z ${ENVOY_IMAGE:-} ]] || sed -i "s|^\( *image: \).*|\1$ENVOY_IMAGE|" "$1/$envoy_manifest"
}

refuse_overwrite() {
  fail "$1 is already published with other content; use a new VERSION"
}

# stage_image NAME writes an OCI layout with an image for each platform.
stage_image() {
  local repository=$REGISTRY/$1 layout=$work/images/$1 dir arch digest published
  for dir in "$dist/$1"_linux_*; do
    IFS=_ read -r _ _ arch _ <<<"${dir##*/}"
    install -m 644 LICENSE "$dir"
    tar -C "$dir" --mtime=@0 --owner=0 --group=0 --numeric-owner -cf - "$1" LICENSE |
      bin/image -compress -o $work/image.tar -tag "$1" -arch "$arch" -entrypoint "/$1" -user 65532:65532
    crane index append "./$layout" --manifest ./$work/image.tar
  done
  digest=sha256:$(sha256sum "$layout/index.json" | cut -d' ' -f1)

  published=$(published_digest "$repository:$VERSION")
  [[ -z $published || $published == "$digest" ]] || refuse_overwrite "$repository:$VERSION"
  pinned[$1]=$repository:$VERSION@$digest
  echo "${pinned[$1]}" >>$files/images.txt
}

# stage_chart NAME packages an edited copy of a chart, because "helm package" cannot set values.
stage_chart() {
  local image=${pinned[$1]:-${pinned[fairlead]}} package=$files/$1-${VERSION#v}.tgz published
  cp -RL "charts/$1" $work/charts
  sed -i -e "s|^image: \"\"|image: \"$image\"|" -e '/^# The .* image, /s/ Required\.$//' "$work/charts/$1/values.yaml"
  [[ $1 != fairlead ]] || pin_envoy "$work/charts/$1"
  helm package "$work/charts/$1" --version "${VERSION#v}" --app-version "$VERSION" --destination $files
  tar -C $bundle/bin/charts -xmf "$package"

  published=$(published_digest "$REGISTRY/charts/$1:${VERSION#v}")
  if [[ -z $published ]]; then
    unpublished_charts+=("$package")
    return
  fi
  # Packages contain timestamps, so compare their files, and keep the published package.
  helm pull "oci://$REGISTRY/charts/$1" --version "${VERSION#v}" --destination $files
  tar -C $work/published -xmf "$package"
  diff -rq "$work/published/$1" "$bundle/bin/charts/$1" || refuse_overwrite "$REGISTRY/charts/$1:${VERSION#v}"
}

# The bundle has the repository's layout, so that the commands of the guides work in both.
write_manifests() {
  local name file
  cp -RL --parents LICENSE config examples providers/*/config providers/aws/iam-policy.json bin/gateway-api $bundle
  find $bundle -name '*.go' -delete
  find $bundle -type d -empty -delete
  for name in "${images[@]}"; do
    find $bundle/{config,providers} -name '*.yaml' -exec sed -i "s|image: $name\$|image: ${pinned[$name]}|" {} +
  done
  pin_envoy $bundle
  sed -i "/^images:/,/newTag:/ {/newTag:/d; s|: fairlead\$|: $REGISTRY/fairlead|}" $bundle/config/*/kustomization.yaml
  tar -C $bundle --owner=0 --group=0 -czf "$files/fairlead-manifests-$VERSION.tar.gz" LICENSE bin config examples providers

  for file in "$bundle"/providers/haproxy/config/{infrastructure.*,rbac,deployment}.yaml; do
    echo ---
    cat "$file"
  done >"$files/fairlead-haproxy-$VERSION.yaml"

  cp "bin/clusterctl/repository/addon-fairlead/$VERSION"/* $files
  sed -i "s|{FAIRLEAD_IMAGE}|{FAIRLEAD_IMAGE:=${pinned[fairlead]}}|" $files/addon-components.yaml
}

sign() {
  [[ -z ${SIGN:-} ]] || cosign sign --yes --recursive "$1"
}

publish_to_registry() {
  local name package digest
  for name in "${images[@]}"; do
    crane push --index "$work/images/$name" "${pinned[$name]}" # by digest only
    sign "${pinned[$name]}"
    crane tag "${pinned[$name]}" "$VERSION"
  done
  for package in "${unpublished_charts[@]}"; do
    helm push "$package" "oci://$REGISTRY/charts"
  done
  for name in "${charts[@]}"; do
    digest=$(crane digest "$REGISTRY/charts/$name:${VERSION#v}")
    sign "$REGISTRY/charts/$name@$digest"
  done
}

publish_files() {
  local flags=(--snapshot)
  if [[ ${GITHUB_RELEASE:-} == true ]]; then
    release_notes >$work/notes.md
    flags=(--release-notes "$work/notes.md")
  fi
  [[ ${SIGN:-} ]] || flags+=(--skip sign)
  run_goreleaser release "${flags[@]}"

  rm -rf $out
  mv $files $out
  mv $dist/{*.tar.gz,*.sbom.json,checksums.txt*} $out
  mv $dist/krew/fairlead.yaml $out/krew.yaml
  rm -rf $dist $work
}

check_input
prepare
check_envoy_digest
run_goreleaser build --snapshot
for image in "${images[@]}"; do stage_image "$image"; done
for chart in "${charts[@]}"; do stage_chart "$chart"; done
write_manifests
# Up to here, the registry has only been read.
publish_to_registry
publish_files
echo "published $VERSION to $REGISTRY, and wrote $out"
