// Original file: proto/meridian/v1/blobs.proto

import type { Long } from '@grpc/proto-loader';

export interface StoreCheckPage {
  'next'?: (string);
  'blobs'?: (number | string | Long);
  'bytes'?: (number | string | Long);
  'faults'?: (number | string | Long);
}

export interface StoreCheckPage__Output {
  'next': (string);
  'blobs': (string);
  'bytes': (string);
  'faults': (string);
}
