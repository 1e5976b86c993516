// Original file: proto/meridian/v1/relay.proto

import type { ReachedPeer as _meridian_v1_ReachedPeer, ReachedPeer__Output as _meridian_v1_ReachedPeer__Output } from '../../meridian/v1/ReachedPeer.ts';

export interface ReachesAnswer {
  'peers'?: (_meridian_v1_ReachedPeer)[];
}

export interface ReachesAnswer__Output {
  'peers': (_meridian_v1_ReachedPeer__Output)[];
}
