// Original file: proto/meridian/v1/blobs.proto

import type { Long } from '@grpc/proto-loader';

export interface UploadProgress {
  'size'?: (number | string | Long);
  'isUrgent'?: (boolean);
  'expectedDigest'?: (string);
  'expectedSize'?: (number | string | Long);
  'isCommitted'?: (boolean);
  '_expectedDigest'?: "expectedDigest";
}

export interface UploadProgress__Output {
  'size': (string);
  'isUrgent': (boolean);
  'expectedDigest'?: (string);
  'expectedSize': (string);
  'isCommitted': (boolean);
  '_expectedDigest'?: "expectedDigest";
}
