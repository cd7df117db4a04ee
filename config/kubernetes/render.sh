#!/bin/sh
# Writes the plain manifests from the chart and its default values, into this folder or the one that is named.
set -eu
here=$(dirname "$0")
for part in nodes site; do
  manifests=$(helm template bank "$here/chart" --show-only "templates/$part.yaml")
  {
    echo "# render.sh writes this file from the chart. docs/howto/kubernetes.md says how to deploy it."
    echo "$manifests" | grep -v -e '^# Source: ' -e '^$'
  } >"${1:-$here}/$part.yaml"
done
