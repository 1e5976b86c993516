# The tests that hold each line under "What you can rely on"; promises.test.ts checks this list.
# guide → the line's first words → test file: its title's first words. When a line changes, read it against its tests.
accounts:
  Permissions are checked:
    - integration/accounts/login: from one region works in another
  Every node checks passwords:
    - integration/accounts/login: a node that reaches no other
    - simulation/accounts/login-replication: a cut delays tokens only for seconds
  If one region grants:
    - simulation/accounts/accounts: across cuts and restarts
  A new account inherits nothing:
    - simulation/accounts/accounts: the removal of an account beats
    - integration/accounts/login: from one region works in another
  Lists and searches:
    - integration/accounts/authorization: leaves no gap in a page
    - integration/accounts/authorization: is named by no route
    - integration/accounts/browsing: a search pages through the names
  "`access apply` is safe":
    - integration/accounts/access-file: plan changes nothing
    - integration/accounts/access-file: only --prune removes
backup:
  A snapshot includes:
    - integration/backup/backup: taken under pushes restores every image
  An interrupted run:
    - integration/backup/backup: an interrupted run leaves
  If the node has lost data:
    - integration/backup/keep: the last snapshot before a wipe stays
  If two nodes with the same name:
    - integration/backup/shared-directory: nodes of two clusters with the same names
    - integration/backup/shared-directory: a restored twin and its original
  A backup can be restored:
    - integration/storage/s3: shares its backup format
    - integration/storage/s3: is backed up, and restored into another bucket
  A restored copy deletes nothing:
    - e2e/prefix-ownership: loses nothing to a restore
    - simulation/bucket/ownership: is not confirmed by other restored nodes
  The directory that you saved:
    - integration/tls/saved-directory: the directory of init restores
    - integration/tls/saved-directory: an expired certificate is renewed
    - e2e/guides/deployment: init asks for the backup
clean-up:
  Without a retention rule:
    - simulation/gc/collection: without a retention rule
  Retention keeps the platforms:
    - simulation/policy/retention: an index keeps its children
    - simulation/gc/collection: leaves the layers that another repository names
  If somebody tags:
    - simulation/policy/overruled-deletes: a tag overrules an unseen
    - simulation/gc/collection: a push by digest, unlike a tag
  A node that was offline:
    - simulation/gc/collection: a node that was offline
  With `forgetDeletesAfter`:
    - simulation/gc/forget-deletes: leaves no row of a deleted image
    - simulation/gc/forget-deletes: forgets nothing while a member is absent
    - simulation/gc/forget-reports: leaves a former tag only for the latter when it is trimmed
  A node that returns after a delete was forgotten:
    - simulation/gc/forget-deletes: drops what was deleted, keeps its unreplicated push
    - simulation/gc/forget-deletes: cannot bring a tag back
    - simulation/gc/forget-deletes: refuses clients from the end of its catch-up
  While a member is absent:
    - simulation/gc/absent-member: removes what was pushed after it went
    - simulation/gc/frozen-reports: the plan marks what is frozen
    - simulation/gc/frozen-reports: status, gc status and usage say
  A clock that jumps:
    - simulation/gc/clock-jumps: a clock that jumps a year ahead
  "`gc reclaim` loses no layer":
    - simulation/bucket/reclaim: first has a member copy a layer
    - simulation/bucket/reclaim: keeps a needed layer
  "`usage` lists only":
    - integration/cli/usage: an account sees the nodes
deployment:
  During a partition:
    - simulation/placement/availability: each side of a partition
  By default each layer:
    - simulation/placement/availability: by default a layer is copied
  A node refuses to listen:
    - unit/shared/config/config: is refused unless insecure is set
    - unit/shared/config/config: needs encryption and authentication
  Certificates last a year:
    - integration/tls/setup: the certificates of init and join last a year
    - integration/tls/renewal: a one-year certificate is renewed
    - integration/tls/renewal: the cluster serves through three renewals
  A node that loses its data:
    - integration/tls/setup: the first password works in every region
    - integration/tls/setup: invite --replace and join give a node a new key
  A node whose peer certificate:
    - integration/tls/expired-peer-certificate: a node whose peer certificate $fault
    - simulation/health/dialability: a node that no member can dial fails
  During a rollout,:
    - e2e/rollout: during a cold rollout
    - unit/http/bulk/bulk-scheduler: downloads pause until
  A failed TLS thread:
    - integration/tls/threads: a thread that dies
  By default, pulls and pushes get response headers:
    - simulation/deadlines/deadlines: an endless wait for %s ends in 503
    - simulation/deadlines/deadlines: an endless wait for %s ends in a success
    - simulation/deadlines/deadlines: a download that waits for
  On S3, one stalled write:
    - contract/s3: a writer %s
    - integration/storage/s3: is red while its bucket refuses only multipart uploads
    - simulation/health/large-writes: a node stays red while its bucket refuses large writes
  A node with 10,000 layers:
    - simulation/blobs/slow-bucket: a node with $count layers leaves
  The service starts:
    - e2e/guides/systemd.soak: two machines are set up
  Upgrading the .deb:
    - e2e/guides/packages.soak: without Node installs the .deb
drills:
  The lab's faults:
    - integration/lab/lab: refuses a node that does not exist
    - e2e/readme: the README's commands work # CI runs it without root
  An expectation:
    - e2e/drills: an expectation that has examined nothing
  A drill pulls an image:
    - unit/cli/lab/load: pulls ask for every second image
    - e2e/drills: pulls with no path to any holder are always shown
edges:
  An edge gets new images:
    - simulation/upstreams/edge-reports: an edge follows a signed release
    - simulation/upstreams/edge-reports: an offline pull counts
  While the hub is unreachable:
    - simulation/upstreams/edge: an edge answers at once while its hub hangs
    - simulation/upstreams/edge-reports: an edge follows a signed release
  Edges, `follow` and `exports`:
    - simulation/upstreams/edge-reports: an edge follows a signed release
    - simulation/upstreams/follow: signatures of both formats follow
    - simulation/exports/exports: an index arrives with its platforms
    - simulation/upstreams/follow: wrong bytes leave the tag
  An edge that cannot use a delta:
    - simulation/upstreams/delta-races: a damaged delta costs a pull only the time of its bytes
    - simulation/upstreams/deltas: $cause ends in the plain download
    - e2e/upgrade-edges: a $edge edge gets no delta
images-in-use:
  Retention deletes neither:
    - simulation/policy/in-use: spares a listed tag, a running digest
    - kubernetes/in-use: retention deletes the unused sibling
  The list's region stores:
    - simulation/policy/in-use: stores %s whole, with its signature
    - simulation/policy/in-use: stores nothing if it is never
  A line that is no name:
    - integration/cli/in-use: a report names each line that protects nothing
  "`STARTS IF CUT OFF` is `yes` only":
    - simulation/health/in-use: could not start an image whose layer has vanished
    - simulation/health/in-use: is not said to be able to start its images
    - simulation/health/in-use: with only arm64 starts on
  Empty input changes:
    - integration/cli/in-use: "%s changes nothing"
  A report that has only foreign:
    - simulation/policy/in-use: does not let %s release the images
    - integration/accounts/in-use: a report of foreign images alone
    - integration/accounts/in-use: a listed image stays when its host is no longer recognized
  You can still delete:
    - integration/cli/in-use: rm says where an image runs
    - integration/cli/in-use: the console says where an image runs
  While an OIDC issuer is down:
    - simulation/accounts/issuer-outage: the keys last for a day of outage
kubernetes:
  With two nodes:
    - kubernetes/manual: no pull and no push fails through a rolling upgrade
    - kubernetes/manual: none fails while a node is added and removed
  Neither scaling down:
    - integration/deploy/chart-rollout: have volumes that neither Helm
  Nodes load renewed certificates:
    - integration/tls/cert-manager: a renewed Secret replaces
    - integration/tls/certificates: both listeners use the new certificate
moving-from-harbor:
  "`import` changes nothing":
    - integration/cli/remote/vendors: only reads from Harbor
    - integration/cli/images/copy: is imported with its indexes
    - integration/cli/remote/vendors: that ends stops an import
  A broken image:
    - integration/cli/images/copy: with a lost layer has its other images imported
on-call:
  A crash or a power failure:
    - torture/kill-control: ${CYCLES} times, under the load
    - torture/power-cut: ${CYCLES} times, half of them
  A node that was offline:
    - simulation/gc/collection: a node that was offline
  A node automatically replaces:
    - simulation/placement/availability: a %s layer is replaced
  A machine that joined by invitation:
    - integration/tls/removal: a machine that has left stays out
    - integration/tls/removal: a machine that has left returns
one-name:
  Accounts, permissions and logins:
    - integration/accounts/login: from one region works in another
    - e2e/shared-name: meridian login holds when the name has moved
  Behind HAProxy or gdnsd:
    - e2e/one-name: a drain fails no request
    - integration/cli/failing-pulls: a drain names the pulls
  A proxy needs no sticky sessions:
    - integration/accounts/login: an upload goes on through another node
    - simulation/region/seeds: clients that change node at each request
  A proxy keeps a node that is only busy:
    - integration/deploy/front: keeps a node whose TLS handshakes take seconds
    - integration/deploy/front: keeps a node that drops new connections for seconds
    - e2e/proxied-rollout: no host fails, and each layer enters the region once
  If every check fails:
    - e2e/one-name: the nearest region serves when every check
pipelines:
  A login is valid:
    - integration/accounts/login: logs in as the name of its rule
    - e2e/shared-name: meridian login holds when the name has moved
  Under a [write concern]:
    - simulation/placement/attachment-concern: is acknowledged when two regions hold it
    - e2e/release-recipe: leaves a release that another region serves
  What `wait` has confirmed:
    - simulation/policy/wait-leases: keeps it beyond the size of its cache
    - simulation/policy/wait-leases: keeps it on a short disk
    - simulation/policy/wait-leases: $what, also after the node that was asked
  "`wait` does not succeed":
    - integration/security/trivy: wait does not call a blocked image pullable
  If the policy blocks:
    - integration/security/cosign: promote moves the tag only
    - integration/security/trivy: promote waits for a pending scan
policy:
  A file with a mistake:
    - integration/cli/policy: a mistake gets its line
  A push that has met:
    - simulation/placement/availability: a signed image under a write concern
  On a healthy link:
    - simulation/placement/pacing: a layer that needs longer on the link
    - simulation/placement/paced-upload: is pushed in
  Of two pushes:
    - simulation/region/claims: that all regions push at once has one winner
    - simulation/region/seeds: clients that change node at each request
  An immutable tag that got 201:
    - simulation/region/releases: that got 201 is not replaced
    - simulation/region/release-seeds: a release keeps its digest
  A release that reaches:
    - simulation/region/releases: that reaches too few regions sets none
    - e2e/immutable-releases: crane
  Bandwidth limits:
    - simulation/blobs/transfers: ends for a blob as soon as a client waits
  A pull succeeds while:
    - simulation/blobs/broken-links: a pull goes through a member
    - simulation/blobs/broken-links: a pull that begins
  A partitioned node:
    - simulation/placement/availability: a partitioned node obeys
    - integration/cli/policy: apply names the node that has not confirmed
  The mode:
    - simulation/placement/auto: three unpulled copies stop it
    - simulation/placement/auto: builds are not copied
  When `traffic` suggests:
    - simulation/blobs/traffic: advice against eager names
production:
  The steps above:
    - e2e/guides/production: follows from the guide
  When a node dies:
    - e2e/guides/production: serves a release through the proxy after
    - e2e/region.soak: serves every resident image at once
  No push or pull fails:
    - e2e/region.soak: during a rolling restart
    - e2e/region.soak: while a node joins
    - e2e/region.soak: while a node is drained
    - e2e/region.soak: while a node leaves
  A release whose push:
    - simulation/placement/availability: a signed image under a write concern
  A node whose bucket fails:
    - integration/storage/s3: is red while its bucket, for %s
    - integration/storage/s3: answers 503 while the server is dead
  When many hosts pull:
    - e2e/proxied-rollout: no host fails, and each layer enters the region once
  On Kubernetes:
    - kubernetes/manual: no pull and no push fails through a rolling upgrade
region-outage:
  "`status` and the metrics name":
    - simulation/placement/unmet-concerns: status and the gauge name exactly the rules
  You can apply a policy:
    - e2e/guides/region-outage: a hotfix is released
    - simulation/membership/known-seeds: blocks no policy
scanning:
  Each node enforces gates:
    - simulation/security/gate: a blocked image is replicated
    - simulation/security/gate: a signature that is out of reach
  A result belongs to the digest:
    - simulation/security/verdicts: a copy is blocked at once
  An image with an unsupported:
    - integration/security/coverage: the %s image is not called clean
    - integration/security/coverage: an image with a %s part
    - integration/security/coverage: --fail-on does not pass
  Blocked images are still:
    - simulation/security/gate: a blocked image is replicated
    - integration/security/cosign: as a %s, only the image's own signature
stolen-machine:
  After these steps:
    - e2e/guides/stolen-machine: after the guide
  With mutual TLS:
    - simulation/accounts/seeds: no ended credential
    - integration/tls/removal: evict ends sessions
    - e2e/guides/stolen-machine: after the guide
  A region on a bucket:
    - e2e/guides/production: keeps its images through the guide
    - e2e/region.soak: keeps every image when the destroyed node is evicted
upgrading:
  Images, accounts:
    - e2e/upgrade: a cluster is upgraded node by node
    - e2e/upgrade-region: then serves every acknowledged push at every node, and
  Behind HAProxy, these steps:
    - e2e/upgrade-region: is upgraded node by node
    - e2e/upgrade-region: goes back node by node
  Exports and edges:
    - e2e/upgrade: a cluster is upgraded node by node
    - e2e/upgrade-edges: an upgraded edge of a
  A node that goes back:
    - e2e/upgrade: a cluster is upgraded node by node
    - e2e/upgrade-region: then serves every acknowledged push at every node, also
  A node that cannot obey:
    - simulation/policy/added-keys: an old node that comes later is kept out
    - simulation/policy/added-keys: a node that learns the policy after
upstreams:
  A cached image keeps its digest:
    - simulation/upstreams/gates: "gates: the first pull waits for the scan"
    - simulation/upstreams/whole-images: a platform is placed by the tags
  Each layer is downloaded once:
    - simulation/upstreams/blob-transfers: when all nodes miss
    - simulation/upstreams/blob-transfers: wrong bytes poison nothing
  When the upstream is down:
    - simulation/upstreams/manifests: "outage: after '%s' the cache answers"
    - simulation/upstreams/whole-images: an image of which no layer was read survives
  A region that cannot reach:
    - simulation/upstreams/peer-routes: a region whose route $route pulls
