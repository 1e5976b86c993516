# eu is lost with its disk. Only its last pushes, which had no second copy yet, may be gone.
# Its clients go on in us.
name: Region lost
topology: eu,us,ap
policy:
  replication:
    - { match: "**", minRegions: 2 }
steps:
  - { load: 3/s }
  - { pulls: 6/s }
  - { at: 15s, destroy: eu }
  - { at: 20s, load: stop }
  - { pulls: stop }
  - { expect: availability, of: pulls, atLeast: 100% }
  - { expect: availability, of: pushes, atLeast: 100% }
  - { expect: rto, atMost: 5s }
  - { expect: availability, of: pulls, from: eu, atLeast: 90% }
  - { expect: availability, of: pushes, from: eu, atLeast: 90% }
  - { expect: rto, from: eu, atMost: 5s }
  - { expect: rpo, atMost: 10s, within: 5s }
  - { expect: convergence }
