// Original file: proto/meridian/v1/blobs.proto

import type { Long } from '@grpc/proto-loader';

export interface Offer {
  'repository'?: (string);
  'digest'?: (string);
  'size'?: (number | string | Long);
  'data'?: (Buffer | Uint8Array | string);
  'upload'?: (number | string | Long);
  'follower'?: (string);
  'isPaced'?: (boolean);
  '_digest'?: "digest";
  '_data'?: "data";
  '_follower'?: "follower";
}

export interface Offer__Output {
  'repository': (string);
  'digest'?: (string);
  'size': (string);
  'data'?: (Buffer);
  'upload': (string);
  'follower'?: (string);
  'isPaced': (boolean);
  '_digest'?: "digest";
  '_data'?: "data";
  '_follower'?: "follower";
}
