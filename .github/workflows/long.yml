# Runs each group of the long tests as a job of its own (tests/runner/long_groups.py).
name: long

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  groups:
    runs-on: ubuntu-latest
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - id: list
        shell: bash
        run: ./check --list-groups | jq --raw-input --null-input --raw-output '"names=\([inputs])"' >>"$GITHUB_OUTPUT"

  group:
    needs: groups
    strategy:
      fail-fast: false
      matrix:
        name: ${{ fromJSON(needs.groups.outputs.names) }}
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: debian:12
      # Tests mount small file systems, and ThreadSanitizer needs to turn off address randomization. --init reaps the
      # daemons that tests kill.
      options: --privileged --init --tmpfs /dev/shm:exec,size=8g
    env:
      CCACHE_DIR: /var/cache/ccache
    steps:
      - name: Install git
        run: apt-get update && apt-get install -y --no-install-recommends git ca-certificates curl bzip2
      - uses: actions/checkout@v4
      - name: Allow git to read the checkout, which another user owns
        run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@v4
        with:
          path: /var/cache/ccache
          key: long-${{ matrix.name }}-${{ github.sha }}
          restore-keys: long-${{ matrix.name }}-
      - uses: mamba-org/setup-micromamba@v2  # It installs GCC, CMake, Node.js and the programs of some tests.
      - run: scripts/deps build check clients && scripts/build release programs
      - run: ./check --group ${{ matrix.name }}
        timeout-minutes: 40  # Divide a group that reaches this limit.
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: findings-${{ matrix.name }}
          if-no-files-found: ignore
          path: |
            build/fuzz_findings/
            sim_failures.txt
