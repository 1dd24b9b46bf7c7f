#!/usr/bin/env bash
# Usage: hack/site/build.sh
# Builds the documentation site in bin/site, and checks its links. It installs its tools in the user's cache.
set -euo pipefail
cd "$(dirname "$0")/../.."

mermaid_version=11.16.0
mermaid_sha256=ff48c94a0a0458b377a5187ad01407184d2a182e6476c2015b7068ff58355fae
cache=${XDG_CACHE_HOME:-$HOME/.cache}/fairlead
venv=$cache/zensical-$(cksum <hack/site/requirements.txt | cut -d' ' -f1)
mermaid=$cache/mermaid-$mermaid_version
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

# Without a copy in the site, Zensical's theme loads Mermaid from a CDN.
if [[ ! -e $mermaid/installed ]]; then
  echo "installing Mermaid $mermaid_version"
  if ! type npm &>/dev/null; then
    echo "npm is not in PATH, so trying to install Node.js" >&2
    PATH=$(hack/conda.sh nodejs 22 nodejs):$PATH
  fi
  mkdir -p "$mermaid"
  archive=$mermaid/$(npm pack --loglevel=error --pack-destination "$mermaid" "mermaid@$mermaid_version")
  sha256sum --check --quiet <<<"$mermaid_sha256  $archive"
  tar -C "$mermaid" -xzf "$archive" package/dist/mermaid.min.js package/LICENSE
  rm "$archive"
  touch "$mermaid/installed"
fi

rm -rf "$work" bin/site
mkdir -p "$work/pages/assets/mermaid"
cp hack/site/site.css internal/cli/dashboard/assets/logo.svg "$work/pages/assets"
cp "$mermaid"/package/{dist/mermaid.min.js,LICENSE} "$work/pages/assets/mermaid"
"$venv/bin/python" hack/site/stage.py "$work"
"$venv/bin/zensical" build --strict --config-file "$work/mkdocs.yml"
"$venv/bin/python" hack/site/check.py "$work/site"
mv "$work/site" bin/site
