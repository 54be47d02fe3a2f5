# Publishes the packages when a tag such as v1.0.0 is pushed. docs/internals/releasing.md describes the steps.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  package:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    container:
      image: debian:12
      # The image is built with mounts, and the tests start containers.
      options: --privileged --init --shm-size 2g
    steps:
      - name: Install git
        run: apt-get update && apt-get install -y --no-install-recommends git ca-certificates curl bzip2
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2  # It installs GCC, CMake and Node.js, and the packages contain it.
      - name: Check that the tag is the version of the programs
        run: test "$GITHUB_REF_NAME" = "v$(cat VERSION)"
      - name: Open the clusters of all releases
        run: ./check --long test_saved_clusters
      - name: Build the packages, and install, upgrade and remove them
        run: ./check --long test_packages
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: build-packages/

  publish:
    needs: package
    runs-on: ubuntu-latest
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
      - name: Verify the checksums
        run: sha256sum --check SHA256SUMS
      - name: Push the image
        run: |
          docker load --input helium-*-image-amd64.tar
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          tags=("${GITHUB_REF_NAME#v}")
          [[ $GITHUB_REF_NAME == *-* ]] || tags+=(latest)
          for tag in "${tags[@]}"; do
            docker tag localhost/helium:latest "ghcr.io/${GITHUB_REPOSITORY,,}:$tag"
            docker push "ghcr.io/${GITHUB_REPOSITORY,,}:$tag"
          done
      - name: Create the release
        run: >
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag
          --prerelease=${{ contains(github.ref_name, '-') }}
          --notes "Read the [release notes]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/CHANGELOG.md)."
          ./*helium* SHA256SUMS
