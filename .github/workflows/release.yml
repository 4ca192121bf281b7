# Publishes the versions that `pnpm changeset version` has written: docs/releasing.md.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml
    with:
      all: true

  pack:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - name: Check that the tag is the version, and that no changeset is left
        run: |
          version="$(jq -r .version packages/cli/package.json)"
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "::error::invalid tag $GITHUB_REF_NAME: expected v$version" && exit 1
          fi
          if compgen -G '.changeset/*.md'; then
            echo "::error::these changesets are in no changelog: run pnpm changeset version" && exit 1
          fi
      - run: npx -y pnpm@12 install --frozen-lockfile
      - run: npx -y pnpm@12 packages
      - uses: actions/upload-artifact@v4
        with:
          name: packed
          path: packed
          if-no-files-found: error

  # Only this job may publish, and it runs no code of the repository or its dependencies.
  publish:
    needs: [ci, pack]
    runs-on: ubuntu-latest
    timeout-minutes: 15
    environment: npm
    permissions:
      id-token: write # for provenance and trusted publishing
    steps:
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - uses: actions/download-artifact@v5
        with:
          name: packed
      - name: Publish each package that npm does not have yet
        run: |
          mapfile -t archives <order.txt
          for archive in "${archives[@]}"; do
            package="$(tar -xzOf "$archive" package/package.json | jq -r '.name + "@" + .version')"
            npm view "$package" version >/dev/null 2>&1 || npm publish "./$archive" --provenance
          done
