# A policy for the regions of `make demo`. The first rule that matches an image wins.
#   meridian policy plan deploy/examples/policy.yaml
#   meridian policy apply deploy/examples/policy.yaml
replication:
  # Releases go everywhere, and a push succeeds only when two regions hold it.
  - match: "prod/**"
    tags: "v*"
    regions: { "*": eager }
    copies: 2 # in a region with several nodes
    writeConcern: { regions: 2, timeout: 20s, onTimeout: fail }
  # These layers are stored only in eu. Other regions answer 403.
  - match: "eu-only/**"
    regions: { eu: eager, "*": never }
  # Builds stay where they were pushed until somebody pulls them.
  - match: "ci/**"
    regions: { "*": lazy }
    minRegions: 1
  # Every other image is kept in two regions.
bandwidth:
  - { from: eu, to: ap, limit: 20MB/s }
retention:
  # The newest 20 builds stay, with all their tags. Others can be pulled by digest for another week.
  - { match: "ci/**", keepImages: 20, untagged: 7d }
