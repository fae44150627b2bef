name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  # The groups are read from the script, so that a new one cannot be forgotten here.
  groups:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      quick: ${{ steps.list.outputs.quick }}
      long: ${{ steps.list.outputs.long }}
    steps:
      - uses: actions/checkout@v7
      - id: list
        run: |
          for tier in quick long; do
            names="$(sed -n "s/^$tier=(\(.*\))\$/\1/p" .ci/run)"
            test -n "$names"
            echo "$tier=$(jq -cR 'split(" ")' <<< "$names")" >> "$GITHUB_OUTPUT"
          done

  quick:
    needs: groups
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        group: ${{ fromJSON(needs.groups.outputs.quick) }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # The releases are built from the history.
      - uses: actions/setup-dotnet@v6
        with:
          global-json-file: global.json
      - run: bash .ci/run ${{ matrix.group }}

  dotnet-test:
    runs-on: ${{ matrix.os }}
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        os: [windows-latest, macos-latest]
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-dotnet@v6
        with:
          global-json-file: global.json
      - run: dotnet test

  long:
    needs: groups
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        group: ${{ fromJSON(needs.groups.outputs.long) }}
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-dotnet@v6
        with:
          global-json-file: global.json
      - uses: mamba-org/setup-micromamba@v3 # Newer PostgreSQL versions, the S3 server and Kubernetes come from conda-forge.
      - run: bash .ci/run ${{ matrix.group }}
