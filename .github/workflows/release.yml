name: Release

on:
  push:
    tags: ['v*']

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  proof:
    uses: ./.github/workflows/proof.yml

  tarball:
    needs: [ci, proof]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - name: Check that the tag is the package's version
        run: test "$GITHUB_REF_NAME" = "v$(node -p 'require("./package.json").version')"
      - run: npm ci --no-audit --no-fund && npm pack
      - uses: actions/upload-artifact@v4
        with:
          name: tarball
          path: tidemark-*.tgz
          if-no-files-found: error
