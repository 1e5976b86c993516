# eu accepts connections and answers nothing. Its clients go on in us, and return when it wakes up.
name: Hung node
topology: eu,us,ap
policy:
  replication:
    - { match: "**", minRegions: 2 }
steps:
  - { load: 3/s }
  - { pulls: 6/s }
  - { at: 6s, pause: eu }
  - { at: 14s, resume: eu }
  - { at: 20s, load: stop }
  - { pulls: stop }
  - { expect: availability, in: us ap, atLeast: 100% }
  - { expect: availability, of: pulls, from: eu, atLeast: 70% }
  - { expect: availability, of: pushes, from: eu, atLeast: 70% }
  - { expect: rto, from: eu, atMost: 6s }
  - { expect: convergence }
  - { expect: nothing lost }
