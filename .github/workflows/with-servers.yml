name: With servers

on:
  workflow_call:
    inputs:
      name: {type: string, required: true}
      command: {type: string, required: true}
      minutes: {type: number, required: true}
      packages: {type: string, default: ""}

permissions:
  contents: read

env:
  RAINBAND_COMPILE: "1"

jobs:
  run:
    runs-on: ubuntu-latest
    timeout-minutes: ${{ inputs.minutes }}
    # The tests install Debian's packages and create network namespaces.
    container:
      image: node:26-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      # Both git and tools/as_mac_user.py need the checkout to belong to the user who runs them.
      - run: chown -R root:root .
      - run: apt-get update && apt-get install -y ${{ inputs.packages }}
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: |
          micromamba create -qy --prefix /opt/tools -c conda-forge python=$(cat .python-version) python-gil pip gcc=16 openjdk=25 maven
          echo /opt/tools/bin >> "$GITHUB_PATH"
      - uses: actions/cache@v6
        with:
          path: |
            ~/.cache
            ~/micromamba/pkgs
            /root/.m2
          key: downloads-${{ inputs.name }}-${{ hashFiles('tests/**/constraints.txt', 'examples/servers/*.py') }}
      - run: ${{ inputs.command }}
