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
      image: node:22-bookworm
      options: --init --privileged
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      # Both git and tools/as_mac_user.py need the checkout to belong to the user who runs them.
      - run: chown -R root:root .
      - run: apt-get update && apt-get install -y python3-dev python3-venv default-jdk-headless maven ${{ inputs.packages }}
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache
            ~/micromamba/pkgs
            /root/.m2
          key: downloads-${{ inputs.name }}-${{ hashFiles('tests/**/constraints.txt', 'examples/servers/*.py') }}
      - run: ${{ inputs.command }}
