name: check

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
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
          path: |
            /var/cache/ccache
            /var/cache/helium
          key: check-${{ github.sha }}
          restore-keys: check-
      - uses: mamba-org/setup-micromamba@v2  # It installs GCC, CMake and Node.js.
      - run: ./check
