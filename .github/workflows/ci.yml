name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

env:
  RAINBAND_COMPILE: "1"

jobs:
  test:
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        # The job `full` runs the quick suite on Linux with Python 3.14, and builds the manual.
        include:
          - {os: ubuntu-latest, python: "3.15"}
          - {os: macos-latest, python: "3.14"}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0  # a test runs the previous release
      - uses: actions/setup-python@v7
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/cache@v6
        with:
          path: ~/.cache/uv
          key: libraries-${{ matrix.os }}-${{ matrix.python }}-${{ hashFiles('tests/constraints.txt') }}
      - run: make test PYTHON=python

  full:
    uses: ./.github/workflows/with-servers.yml
    with:
      name: full
      command: .ci/run
      minutes: 60

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    env:
      COMPOSE_FILE: deploy/compose.yaml
    steps:
      - uses: actions/checkout@v7
      - run: docker compose build
      - run: docker compose up --wait --wait-timeout 180 nimbus supervisor-1 supervisor-2 ui
      - run: docker compose logs
        if: failure()

  wheels:
    if: startsWith(github.ref, 'refs/tags/') || github.event_name == 'workflow_dispatch'
    needs: [test, full]
    runs-on: ${{ matrix.os }}
    strategy:
      matrix:
        os: [ubuntu-latest, ubuntu-24.04-arm, macos-latest]
    steps:
      - uses: actions/checkout@v7
      - run: pipx run --spec 'cibuildwheel>=4.4,<5' cibuildwheel --output-dir dist
      # The source archive must compile before it is uploaded.
      - run: pipx run build --sdist && pipx run --spec dist/*.tar.gz rainband --version | grep -F '(compiled)'
        if: matrix.os == 'ubuntu-latest'
      - uses: actions/upload-artifact@v7
        with:
          name: dist-${{ matrix.os }}
          path: dist/
