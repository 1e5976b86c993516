# eu returns with a new, empty disk, and cannot catch up at first. Its clients stay in us until it has.
name: Empty disk
topology: eu,us,ap
policy:
  replication:
    - { match: "**", writeConcern: { regions: 2 } }
steps:
  - { load: 2/s }
  - { pulls: 4/s }
  - { at: 6s, destroy: eu }
  - { after: 2s, cut: eu us ap }
  - { after: 1s, restart: eu }
  - { after: 5s, heal }
  - { after: 12s, load: stop }
  - { pulls: stop }
  - { expect: availability, in: us ap, atLeast: 100% }
  - { expect: availability, of: pulls, from: eu, atLeast: 90% }
  - { expect: availability, of: pushes, from: eu, atLeast: 90% }
  - { expect: rto, from: eu, atMost: 5s }
  - { expect: convergence }
  - { expect: nothing lost }
