name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # The compatibility tests build the releases from the history.
      - uses: actions/setup-dotnet@v6
        with:
          global-json-file: global.json
      - name: Check that the tag names this version
        run: test "$GITHUB_REF_NAME" = "v$(dotnet msbuild ShardForge.Core -getProperty:VersionPrefix)"
      - run: bash .ci/run
      - run: bash .ci/release "$RUNNER_TEMP/release"
      - uses: actions/upload-artifact@v7
        with:
          name: release
          path: ${{ runner.temp }}/release
          if-no-files-found: error

  # Without the secret NUGET_API_KEY, nothing is published, and the files stay with the run.
  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    env:
      PUBLISHES: ${{ secrets.NUGET_API_KEY != '' }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
      - run: sha256sum --check SHA256SUMS
      - if: env.PUBLISHES == 'true'
        uses: actions/setup-dotnet@v6
        with:
          dotnet-version: 11.0.x
      - name: Push the packages and their symbols
        if: env.PUBLISHES == 'true'
        env:
          NUGET_API_KEY: ${{ secrets.NUGET_API_KEY }}
        run: |
          # The tool's own package points to those of its platforms, so it goes last.
          tool="ShardForge.Cli.${GITHUB_REF_NAME#v}.nupkg"
          push() { dotnet nuget push "$1" --source nuget.org --api-key "$NUGET_API_KEY" --skip-duplicate; }
          for package in *.nupkg; do
            [ "$package" = "$tool" ] || push "$package"
          done
          push "$tool"
      - name: Make the release on GitHub
        if: env.PUBLISHES == 'true'
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" ./* --repo "$GITHUB_REPOSITORY" --verify-tag --notes "See CHANGELOG.md."
