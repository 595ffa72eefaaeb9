name: Weekly

on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  suites:
    strategy:
      fail-fast: false
      matrix:
        # tools/suites.py defines these. Those that need no other downloads share the cache of the full suite.
        include:
          - {suite: long-unit, cache: full}
          - {suite: long-integration, cache: full}
          - {suite: long-faults, cache: full}
          - {suite: long-simulations, cache: full}
          - {suite: fuzzers, cache: full}
          - {suite: soaks, cache: full}
          - {suite: beam, cache: full}
          - {suite: stores}
          - {suite: hadoop}
          - {suite: models}
          - {suite: shippers}
          - {suite: kubernetes}
          - {suite: proxy, packages: apache2 libapache2-mod-auth-openidc}
          - {suite: containers, packages: podman runc netavark aardvark-dns catatonit mmdebstrap iptables}
          - {suite: kubelet, packages: podman runc netavark aardvark-dns catatonit mmdebstrap iptables}
    uses: ./.github/workflows/with-servers.yml
    with:
      name: ${{ matrix.cache || matrix.suite }}
      command: make test-deps test-with WHAT=${{ matrix.suite }}
      packages: ${{ matrix.packages || '' }}
      minutes: 350

  release:
    uses: ./.github/workflows/with-servers.yml
    with:
      name: release
      command: make release PYTHONS=python3
      minutes: 60
