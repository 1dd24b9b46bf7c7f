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
  if ! python3 -c 'import sys; sys.exit(sys.version_info < (3, 15))'; then
    echo "Python 3.15 or later is not in PATH, so trying to install it" >&2
    PATH=$(hack/thirdparty/conda.sh python 3.15 python):$PATH
  fi
  python3 -m venv "$venv"
  "$venv/bin/pip" install --quiet --disable-pip-version-check --no-compile --no-deps --only-binary :all: \
    --requirement hack/site/requirements.txt
  touch "$venv/installed"
fi

if ! type node npm &>/dev/null || (($(node -p 'parseInt(process.versions.node)') < 26)); then
  echo "Node.js 26 or later with npm is not in PATH, so trying to install it" >&2
  PATH=$(hack/thirdparty/conda.sh nodejs 26 nodejs):$PATH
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
# Without a copy in the site, Zensical's theme loads Mermaid from a CDN. The theme selects
# the major version.
add_package mermaid@12.4.1 451500a73f3f24f6c973ba489dd12cdefa393511d14c3425037b5ba022a34dd6 \
  mermaid dist/mermaid.min.js LICENSE
add_package minisearch@7.3.0 0a6204557f38083dd1c91d31add517e155d46e3ce27ae0a10bc52ec5442d4275 \
  search/minisearch dist/es/index.js LICENSE.txt
add_package stemmer@2.0.1 e94a3698cc7c6efcd2a9f29e94868c64c03416e86a1eea355bb3e5b059608900 \
  search/stemmer index.js license

"$venv/bin/python" hack/site/stage.py "$work"
"$venv/bin/zensical" build --strict --config-file "$work/mkdocs.yml"
"$venv/bin/python" hack/site/check.py "$work/site"
node hack/site/check-search.mjs "$work/site"
mv "$work/site" bin/site
