# eu and ap cannot reach each other, but both reach us. Layers go through us, so every pull succeeds.
name: One link of three is cut
topology: eu,us,ap
policy:
  replication:
    - { match: "ci/**", minRegions: 1 } # us gets no copy of these before a pull
    - { match: "**", minRegions: 2 }
steps:
  - { load: 3/s, image: ["ci/job:*", "prod/app:v*"] }
  - { pulls: 6/s }
  - { at: 4s, cut: eu ap }
  - { at: 24s, load: stop }
  - { pulls: stop }
  - { expect: availability, of: pulls, in: eu us ap, atLeast: 100%, countNoPath: true }
  - { expect: availability, of: pushes, atLeast: 100% }
  - { expect: nothing lost } # every node serves every image, while the link is still cut
  - { heal }
  - { expect: convergence }
