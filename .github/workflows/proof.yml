name: Proof

on:
  schedule:
    - cron: 17 2 * * *
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  proof:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        script: ['test:nightly', proof, 'fuzz -- --seconds 900']
    # As in ci.yml: many tests need PgBouncer and HAProxy.
    container:
      image: node:26-bookworm
      options: --init --shm-size 1g
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - run: npm ci --no-audit --no-fund
      - run: npm run setup:servers
      - name: Let root read the checkout
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Install systemd-analyze, which checks the proxy's unit
        run: apt-get update && apt-get install --yes --no-install-recommends systemd
      - run: npm run ${{ matrix.script }}
