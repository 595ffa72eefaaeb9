name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

env:
  RAINBAND_COMPILE: "1"

jobs:
  test:
    runs-on: ${{ matrix.os }}
    timeout-minutes: 30
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest]
        python: ["3.14", "3.15"]
        include:
          - {os: macos-latest, python: "3.14"}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0  # a test runs the previous release
      - uses: actions/setup-python@v5
        with:
          python-version: ${{ matrix.python }}
      - uses: actions/cache@v4
        with:
          path: ~/.cache/uv
          key: libraries-${{ matrix.os }}-${{ matrix.python }}-${{ hashFiles('tests/constraints.txt') }}
      - run: make test PYTHON=python
      - run: make docs PYTHON=python
        if: matrix.python == '3.14'

  full:
    uses: ./.github/workflows/with-servers.yml
    with:
      name: full
      command: .ci/run
      minutes: 90

  image:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    env:
      COMPOSE_FILE: deploy/compose.yaml
    steps:
      - uses: actions/checkout@v4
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
      - uses: actions/checkout@v4
      - run: pipx run --spec 'cibuildwheel>=4.4,<5' cibuildwheel --output-dir dist
      # The source archive must compile before it is uploaded.
      - run: pipx run build --sdist && pipx run --spec dist/*.tar.gz rainband --version | grep -F '(compiled)'
        if: matrix.os == 'ubuntu-latest'
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ matrix.os }}
          path: dist/
