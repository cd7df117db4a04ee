# Publishes the playground on GitHub Pages (docs/howto/playground.md).
name: Playground

on:
  push:
    branches: [main]
  workflow_dispatch:

permissions:
  contents: read

concurrency: pages

jobs:
  build:
    # A repository that has not asked for it publishes only when the workflow is started by hand.
    if: github.event_name == 'workflow_dispatch' || vars.PLAYGROUND == 'on'
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v5
        with:
          node-version: 26
      - run: make playground ARGS="--source $GITHUB_SERVER_URL/$GITHUB_REPOSITORY $MORE"
        env:
          MORE: ${{ vars.PLAYGROUND_ARGS }}
      - uses: actions/upload-pages-artifact@v4
        with:
          path: dist/playground

  publish:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v4
