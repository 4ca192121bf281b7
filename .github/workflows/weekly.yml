# Shows what the newest Effect and the newest Node break, before the workspace moves to them: docs/releasing.md.
name: Weekly

on:
  schedule:
    - cron: "17 5 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  effect:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    env:
      pnpm_config_minimum_release_age: 0
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Install effect@latest, and the packages that are released with it
        run: |
          pinned="$(sed -n 's/^  effect: //p' pnpm-workspace.yaml)"
          latest="$(npm view effect@latest version)"
          echo "Effect $latest; the workspace has $pinned" >>"$GITHUB_STEP_SUMMARY"
          sed -i -E "/^ +\"?@?effect[\":/]/s/$pinned/$latest/" pnpm-workspace.yaml examples/shop/package.json
          npx -y pnpm@12 install --no-frozen-lockfile
      - run: npx -y pnpm@12 check:types
      - if: ${{ !cancelled() }}
        run: npx -y pnpm@12 test
        env:
          TEST_SCALE: 1
      - name: Test the libraries with real sockets
        if: ${{ !cancelled() }}
        run: npx -y pnpm@12 test:integration packages/ && npx -y pnpm@12 test:e2e load web-attacks web-floods machine-upgrade sql-shop

  # Node brings its own SQLite, which changes even in minor releases.
  node:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: latest
          check-latest: true
      - run: npx -y pnpm@12 install --frozen-lockfile
      - name: Run the SQL tests on the newest Node
        run: |
          node --print '"Node " + process.versions.node + ", SQLite " + process.versions.sqlite' >>"$GITHUB_STEP_SUMMARY"
          TEST_SCALE=1 npx -y pnpm@12 exec vitest run --project test --project processes --project e2e packages/sqlite sql- slow-queries tests/release/formats/
