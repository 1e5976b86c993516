// Original file: proto/meridian/v1/metadata.proto

import type { ClaimRequest as _meridian_v1_ClaimRequest, ClaimRequest__Output as _meridian_v1_ClaimRequest__Output } from '../../meridian/v1/ClaimRequest.ts';
import type { Long } from '@grpc/proto-loader';

export interface ReserveTagsRequest {
  'claim'?: (_meridian_v1_ClaimRequest | null);
  'fromMs'?: (number | string | Long);
  'untilMs'?: (number | string | Long);
  'changes'?: (Buffer | Uint8Array | string)[];
  'isFromNeighbour'?: (boolean);
}

export interface ReserveTagsRequest__Output {
  'claim': (_meridian_v1_ClaimRequest__Output | null);
  'fromMs': (string);
  'untilMs': (string);
  'changes': (Buffer)[];
  'isFromNeighbour': (boolean);
}
