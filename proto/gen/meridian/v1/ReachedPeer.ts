// Original file: proto/meridian/v1/relay.proto

import type { NodeInfo as _meridian_v1_NodeInfo, NodeInfo__Output as _meridian_v1_NodeInfo__Output } from '../../meridian/v1/NodeInfo.ts';

export interface ReachedPeer {
  'nodeInfo'?: (_meridian_v1_NodeInfo | null);
  'roundTripMs'?: (number | string);
  'timeoutMsMin'?: (number | string);
  'isStalled'?: (boolean);
}

export interface ReachedPeer__Output {
  'nodeInfo': (_meridian_v1_NodeInfo__Output | null);
  'roundTripMs': (number);
  'timeoutMsMin': (number);
  'isStalled': (boolean);
}
