name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      # .ci/install-clients needs Debian. The workspace installs its own version of Node.
      image: node:22-bookworm
      # The tests kill processes, and something must reap the orphans.
      options: --init --shm-size=1g
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # Without tags, the upgrade test takes the current sources for the last release.
          fetch-depth: 0
      - name: Let git read a checkout that belongs to the runner's user
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install Chromium
        run: apt-get update -qq && apt-get install -qq --no-install-recommends chromium
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: .ci/run
