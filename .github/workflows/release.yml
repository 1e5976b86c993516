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
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The same npm as in the tests, instead of the older one of the runner.
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          environment-name: release
          create-args: kubernetes-helm=4.2.0 cosign=3.0.4
      # Image names are in lower case.
      - run: echo "RELEASED_IMAGE=ghcr.io/${GITHUB_REPOSITORY,,}" >> "$GITHUB_ENV"
      - run: .ci/package "$GITHUB_REF_NAME" "$RELEASED_IMAGE"
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Push and sign the image
        run: |
          docker buildx build --file deploy/Dockerfile --platform linux/amd64,linux/arm64 \
            --tag "$RELEASED_IMAGE:${GITHUB_REF_NAME#v}" --metadata-file .cache/image.json --push .
          cosign sign --yes "$RELEASED_IMAGE@$(jq -r '."containerimage.digest"' .cache/image.json)"
      # helm and cosign both read Docker's login.
      - name: Push and sign the chart
        run: |
          helm push .cache/release/chart-meridian-*.tgz "oci://$RELEASED_IMAGE/charts" 2>&1 | tee .cache/chart.log
          cosign sign --yes "$RELEASED_IMAGE/charts/meridian@$(sed -n 's/^Digest: //p' .cache/chart.log)"
      - name: Attach the packages and the chart to a release
        run: gh release create "$GITHUB_REF_NAME" .cache/release/* --verify-tag --notes "See CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
