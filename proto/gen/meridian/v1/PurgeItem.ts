// Original file: proto/meridian/v1/blobs.proto

import type { Long } from '@grpc/proto-loader';

export interface PurgeItem {
  'digest'?: (string);
  'bytes'?: (number | string | Long);
  'keptBy'?: (string)[];
}

export interface PurgeItem__Output {
  'digest': (string);
  'bytes': (string);
  'keptBy': (string)[];
}
