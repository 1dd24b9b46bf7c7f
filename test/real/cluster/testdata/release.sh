# Checks a published release, and installs its plugin in ./bin as Krew would. Run it after the downloads of
# docs/getting-started.md. Environment: VERSION, REGISTRY, DOWNLOAD_URL and PLATFORM.
set -euxo pipefail
arch=${PLATFORM#*-}

curl -fsS --remote-name-all "$DOWNLOAD_URL"/{checksums.txt,krew.yaml}
while read -r _ file; do curl -fsSO "$DOWNLOAD_URL/$file"; done <checksums.txt
sha256sum --check --strict --quiet checksums.txt

# Each program has its license, its version and an SBOM.
mkdir programs
for program in fairlead{,-aws,-haproxy,-bootstrap} kubectl-fairlead; do
  archive=$program-$VERSION-$PLATFORM.tar.gz
  tar -C programs -xf "$archive" "$program" LICENSE
  jq -e '.spdxVersion and ([.packages[].name] | contains(["stdlib", "fairlead.dev/fairlead"]))' "$archive.sbom.json"
done
for program in fairlead fairlead-bootstrap kubectl-fairlead; do
  [[ $(programs/$program --version) == *" $VERSION" ]]
done

# Each image has the binary of its archive.
pinned() { echo "$REGISTRY/$1:$VERSION@$(crane digest "$REGISTRY/$1:$VERSION")"; }
binary() { crane export --platform "linux/$2" "$(pinned "$1")" - | tar -xO "$1"; }
for name in fairlead{,-aws,-haproxy}; do
  grep -xF "$(pinned $name)" images.txt
  binary $name "$arch" | cmp - programs/$name
done
image=$(pinned fairlead)
crane manifest "$image" | jq -e '[.manifests[].platform | .os + "/" + .architecture] == ["linux/amd64", "linux/arm64"]'
declare -A elf_machine=([amd64]=62 [arm64]=183)
for cpu in amd64 arm64; do
  binary fairlead $cpu >programs/$cpu
  tar -xOf "fairlead-$VERSION-linux-$cpu.tar.gz" fairlead | cmp - programs/$cpu
  (($(od -An -j18 -N1 -tu1 programs/$cpu) == ${elf_machine[$cpu]}))
done

# uses_only IMAGE checks the images of the manifests on standard input, apart from Envoy's.
uses_only() { [[ $(sed -nE 's/^[ -]*image: "?([^"]+)"?$/\1/p' | grep -v ^envoyproxy/ | sort -u) == "$1" ]]; }
render() { helm template test "oci://$REGISTRY/charts/$1" --version "${VERSION#v}" "${@:2}"; }
render fairlead --set envoy.enabled=true | uses_only "$image"
render fairlead --set "image=mirror.example/${image##*/}" | uses_only "mirror.example/${image##*/}"
render fairlead-agent --set tunnel.enabled=true | uses_only "$image"
render fairlead-aws | uses_only "$(pinned fairlead-aws)"
helm template bin/charts/fairlead | uses_only "$image"
for dir in default agent proxy-envoy; do
  kubectl kustomize config/$dir | uses_only "$image"
done
kubectl kustomize providers/aws/config | uses_only "$(pinned fairlead-aws)"
cat config/{api-proxy,connector}/*.yaml | uses_only "$image"
uses_only "$(pinned fairlead-haproxy)" <"fairlead-haproxy-$VERSION.yaml"
uses_only "\${FAIRLEAD_IMAGE:=$image}" <addon-components.yaml

# The checksums cover the very charts that the registry has.
mkdir pulled
for chart in fairlead{,-agent,-aws}; do
  helm pull "oci://$REGISTRY/charts/$chart" --version "${VERSION#v}" --destination pulled
  cmp {pulled,.}/"$chart-${VERSION#v}.tgz"
  grep -xF "appVersion: $VERSION" bin/charts/$chart/Chart.yaml
done

# kubectl only converts the manifest to JSON.
kubectl label --local -f krew.yaml -o json converted=true >krew.json
jq -e '.metadata.name == "fairlead" and .spec.version == env.VERSION' krew.json
field() { jq -er ".spec.platforms[] | select(.selector.matchLabels | .os + \"-\" + .arch == env.PLATFORM).$1" krew.json; }
curl -fsS -o plugin.tar.gz "$(field uri)"
sha256sum --check <<<"$(field sha256)  plugin.tar.gz"
mkdir krew
tar -C krew -xf plugin.tar.gz
ln -sf "$PWD/krew/$(field bin)" bin/kubectl-fairlead
