name: Long tests
on:
  schedule:
  - cron: 17 2 * * 6
  workflow_dispatch:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      with: {persist-credentials: false}
    - uses: actions/setup-go@924ae3a1cded613372ab5595356fb5720e22ba16 # v6.5.0
      with: {go-version: 1.27.x, cache: false}
    - id: list
      run: echo "parts=$(make long-parts FORMAT=json)" >>"$GITHUB_OUTPUT"
  test:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    steps:
    # The upgrade tests build an earlier commit.
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      with: {persist-credentials: false, fetch-depth: 0}
    - uses: ./.github/actions/debian
    - run: docker exec debian make test-long PART="$PART"
      env:
        PART: ${{ matrix.part }}
