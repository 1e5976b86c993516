# The disk of eu fills up. Its clients go on in us, and return when it has space again.
name: Full disk
topology: eu,us,ap
policy:
  replication:
    - { match: "**", minRegions: 2 }
steps:
  - { load: 3/s }
  - { pulls: 6/s }
  - { at: 6s, fill: eu }
  - { at: 14s, free: eu }
  - { at: 20s, load: stop }
  - { pulls: stop }
  - { expect: availability, in: us ap, atLeast: 100% }
  - { expect: availability, of: pulls, from: eu, atLeast: 75% }
  - { expect: availability, of: pushes, from: eu, atLeast: 75% }
  - { expect: rto, from: eu, atMost: 5s }
  - { expect: convergence }
  - { expect: nothing lost }
