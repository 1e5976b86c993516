# eu crashes while it is partitioned, and must take pushes again without hearing from anybody.
name: Restart in isolation
topology: eu,us,ap
policy:
  replication:
    - { match: "**", regions: { "*": eager } }
steps:
  - { load: 3/s }
  - { pulls: 6/s }
  - { at: 8s, cut: eu us ap }
  - { after: 2s, kill: eu }
  - { after: 1s, restart: eu }
  - { after: 6s, heal }
  - { after: 3s, load: stop }
  - { pulls: stop }
  - { expect: availability, of: pulls, atLeast: 100% }
  - { expect: availability, of: pushes, atLeast: 100% }
  - { expect: rto, atMost: 3s }
  - { expect: convergence }
  - { expect: nothing lost }
