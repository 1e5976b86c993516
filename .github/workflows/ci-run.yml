# Runs .ci/run for the other workflows, as root on Debian 12.
name: ci-run
on:
  workflow_call:
    inputs:
      arguments:
        type: string
        default: ""
permissions:
  contents: read
jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    container:
      image: node:26-bookworm
      # The tests start a Docker daemon, mount loop devices and make network namespaces.
      # In a cgroup namespace of its own, the daemon could not enable controllers for its containers.
      options: --privileged --cgroupns=host --init --shm-size=1g
      # The daemon and the tests mount overlays, whose upper directory cannot be on the container's own overlay.
      volumes:
        - /var/lib/docker
        - /tmp
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - uses: actions/setup-go@v7
        with:
          go-version-file: test/support/rollout/go.mod
          cache-dependency-path: test/support/*/go.sum
      # The GCC of Debian 12 does not know C23.
      - run: micromamba create -y -q -p /opt/gcc -c conda-forge gcc=16 && ln -s /opt/gcc/bin/cc /usr/local/bin/
      # The checkout belongs to the runner's user.
      - run: git config --system safe.directory '*'
      # The runner mounts its own Docker socket into every job container. .ci/run would use that daemon, whose published
      # ports are on the runner's loopback and not on this container's. Without the socket, it starts a daemon here.
      - run: umount /var/run/docker.sock && rm /var/run/docker.sock
      - run: .ci/run ${{ inputs.arguments }}
