// Original file: proto/meridian/v1/blobs.proto

import type { PurgeItem as _meridian_v1_PurgeItem, PurgeItem__Output as _meridian_v1_PurgeItem__Output } from '../../meridian/v1/PurgeItem.ts';

export interface PurgeAnswer {
  'items'?: (_meridian_v1_PurgeItem)[];
  'hasMore'?: (boolean);
  'problem'?: (string);
  '_problem'?: "problem";
}

export interface PurgeAnswer__Output {
  'items': (_meridian_v1_PurgeItem__Output)[];
  'hasMore': (boolean);
  'problem'?: (string);
  '_problem'?: "problem";
}
