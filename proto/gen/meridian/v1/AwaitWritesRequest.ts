// Original file: proto/meridian/v1/metadata.proto

import type { Long } from '@grpc/proto-loader';

export interface _meridian_v1_AwaitWritesRequest_Manifest {
  'repository'?: (string);
  'digest'?: (string);
}

export interface _meridian_v1_AwaitWritesRequest_Manifest__Output {
  'repository': (string);
  'digest': (string);
}

export interface AwaitWritesRequest {
  'origin'?: (string);
  'seq'?: (number | string | Long);
  'manifests'?: (_meridian_v1_AwaitWritesRequest_Manifest)[];
}

export interface AwaitWritesRequest__Output {
  'origin': (string);
  'seq': (string);
  'manifests': (_meridian_v1_AwaitWritesRequest_Manifest__Output)[];
}
