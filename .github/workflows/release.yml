name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  full:
    uses: ./.github/workflows/full.yml
  publish:
    needs: full
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: write
      packages: write
      # cosign signs with the identity of this workflow.
      id-token: write
    defaults:
      run:
        # A login shell has micromamba's environment on its PATH.
        shell: bash -leo pipefail {0}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          environment-name: release
          create-args: kubernetes-helm=4.2.0 cosign=3.0.4
      - run: .ci/package "$GITHUB_REF_NAME"
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Push and sign the image
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          docker buildx build --file deploy/Dockerfile --platform linux/amd64,linux/arm64 \
            --tag "$image:${GITHUB_REF_NAME#v}" --metadata-file .cache/image.json --push .
          cosign sign --yes "$image@$(jq -r '."containerimage.digest"' .cache/image.json)"
      - name: Publish the package and the chart
        run: gh release create "$GITHUB_REF_NAME" .cache/release/* --verify-tag --notes "See CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
