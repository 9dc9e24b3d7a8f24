# The checks and tiers 1 to 3 for each change, and all tiers each night.
# actionlint accepts this file, but it has never run on GitHub.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ (github.event_name == 'push' || github.event_name == 'pull_request') && 90 || 360 }}
    # The scripts install Debian's packages, and the lab needs namespaces, mounts and cgroups of its own.
    container:
      image: debian:12
      options: --privileged --init
      volumes: [/var/tmp] # Docker cannot keep its data on the container's overlay file system.
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates curl git python3
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # Tests upgrade from the previous release.
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - if: github.event_name == 'push' || github.event_name == 'pull_request'
        run: .ci/run
      - if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
        run: scripts/test --all
