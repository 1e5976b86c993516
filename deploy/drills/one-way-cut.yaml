# eu hears the others, but nothing that it sends arrives.
name: One-way partition
topology: eu,us,ap
policy:
  replication:
    - { match: "**", regions: { "*": eager } }
steps:
  - { load: 3/s }
  - { pulls: 6/s }
  - { at: 5s, cut: eu us ap --one-way }
  - { at: 11s, heal }
  - { at: 15s, load: stop }
  - { pulls: stop }
  - { expect: availability, of: pulls, atLeast: 100% }
  - { expect: availability, of: pushes, atLeast: 100% }
  - { expect: rto, atMost: 5s }
  - { expect: convergence }
  - { expect: nothing lost }
