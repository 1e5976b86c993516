// Original file: proto/meridian/v1/metadata.proto

import type { Chain as _meridian_v1_Chain, Chain__Output as _meridian_v1_Chain__Output } from '../../meridian/v1/Chain.ts';
import type { Long } from '@grpc/proto-loader';

export interface Heads {
  'held'?: (Buffer | Uint8Array | string);
  'closed'?: (number | string | Long);
  'wallMs'?: (number | string);
  'chains'?: (_meridian_v1_Chain)[];
  'sentMs'?: (number | string);
  'closedAgoMs'?: (number);
  '_sentMs'?: "sentMs";
  '_closedAgoMs'?: "closedAgoMs";
}

export interface Heads__Output {
  'held': (Buffer);
  'closed': (string);
  'wallMs': (number);
  'chains': (_meridian_v1_Chain__Output)[];
  'sentMs'?: (number);
  'closedAgoMs'?: (number);
  '_sentMs'?: "sentMs";
  '_closedAgoMs'?: "closedAgoMs";
}
