#!/usr/bin/env bash
# Usage: hack/site/build.sh
# Builds the documentation site in bin/site, and checks its links and search. It installs its tools in the user's cache.
set -euo pipefail
cd "$(dirname "$0")/../.."

cache=${XDG_CACHE_HOME:-$HOME/.cache}/fairlead
venv=$cache/zensical-$(cksum <hack/site/requirements.txt | cut -d' ' -f1)
work=bin/site-build

if [[ ! -e $venv/installed ]]; then
  echo "installing Zensical"
  if ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' || ! python3 -m venv "$venv"; then
    echo "the site needs Python 3.11 or later; run: sudo apt-get install --no-install-recommends python3-venv" >&2
    exit 1
  fi
  "$venv/bin/pip" install --quiet --disable-pip-version-check --no-compile --no-deps --only-binary :all: \
    --requirement hack/site/requirements.txt
  touch "$venv/installed"
fi

if ! type node npm &>/dev/null; then
  echo "node or npm is not in PATH, so trying to install Node.js" >&2
  PATH=$(hack/thirdparty/conda.sh nodejs 22 nodejs):$PATH
fi

# Usage: add_package NAME@VERSION SHA256 DIR FILE...
# Copies files of an npm package to DIR in the site's assets.
add_package() {
  local package=$1 sha256=$2 target=$work/pages/assets/$3
  local directory=$cache/$package archive file
  shift 3

  if [[ ! -e $directory/installed ]]; then
    echo "installing $package"
    mkdir -p "$directory"
    archive=$directory/$(npm pack --loglevel=error --pack-destination "$directory" "$package")
    sha256sum --check --quiet <<<"$sha256  $archive"
    tar -C "$directory" -xzf "$archive" "${@/#/package/}"
    rm "$archive"
    touch "$directory/installed"
  fi

  mkdir -p "$target"
  for file; do
    cp "$directory/package/$file" "$target"
  done
}

rm -rf "$work" bin/site
mkdir -p "$work/pages/assets"
cp -r hack/site/overrides "$work"
cp -r hack/site/{search,site.css} internal/cli/dashboard/assets/logo.svg "$work/pages/assets"
# Without a copy in the site, Zensical's theme loads Mermaid from a CDN.
add_package mermaid@11.16.0 ff48c94a0a0458b377a5187ad01407184d2a182e6476c2015b7068ff58355fae \
  mermaid dist/mermaid.min.js LICENSE
add_package minisearch@7.2.0 cb3b8126a3ea65d6b387787294f0792b0ea4a40b70f8f37688066a5638e0218a \
  search/minisearch dist/es/index.js LICENSE.txt
add_package stemmer@2.0.1 e94a3698cc7c6efcd2a9f29e94868c64c03416e86a1eea355bb3e5b059608900 \
  search/stemmer index.js license

"$venv/bin/python" hack/site/stage.py "$work"
"$venv/bin/zensical" build --strict --config-file "$work/mkdocs.yml"
"$venv/bin/python" hack/site/check.py "$work/site"
node hack/site/check-search.mjs "$work/site"
mv "$work/site" bin/site
