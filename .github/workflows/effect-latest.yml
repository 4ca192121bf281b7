# Shows what the newest Effect breaks, before the packages accept it: docs/releasing.md.
name: Latest Effect

on:
  schedule:
    - cron: "17 5 * * 1"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    env:
      pnpm_config_minimum_release_age: 0
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Install effect@latest, and the packages that are released with it
        run: |
          pinned="$(sed -n 's/^  effect: //p' pnpm-workspace.yaml)"
          latest="$(npm view effect@latest version)"
          echo "Effect $latest; the workspace has $pinned" >>"$GITHUB_STEP_SUMMARY"
          sed -i -E "/^ +\"?@?effect[\":/]/s/$pinned/$latest/" pnpm-workspace.yaml apps/demo/examples/shop/package.json
          npx -y pnpm@12 install --no-frozen-lockfile
      - run: npx -y pnpm@12 check:types
      - if: ${{ !cancelled() }}
        run: npx -y pnpm@12 test
      - name: Test the libraries with real sockets
        if: ${{ !cancelled() }}
        run: npx -y pnpm@12 test:processes packages/
