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
    timeout-minutes: 120
    # As in ci.yml: the tests of some mutants need PgBouncer and HAProxy.
    container:
      image: node:20-bookworm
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
      - name: Run the tests that .ci/run leaves out
        run: npm run test:long -- test/proof/chaos test/proof/environments test/postgres/regions/unsound
      - run: npm run proof
