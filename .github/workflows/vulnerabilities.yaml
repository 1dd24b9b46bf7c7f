name: Vulnerabilities
on:
  schedule:
  - cron: 43 4 * * *
  pull_request:
    paths: ["**/go.mod"]
  workflow_call:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  scan:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
    - uses: actions/checkout@fbc6f3992d24b796d5a048ff273f7fcc4a7b6c09 # v5.1.0
      with: {persist-credentials: false}
    - uses: ./.github/actions/setup
    - run: make vulncheck
