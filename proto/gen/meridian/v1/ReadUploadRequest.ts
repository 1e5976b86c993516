// Original file: proto/meridian/v1/blobs.proto

import type { Long } from '@grpc/proto-loader';

export interface ReadUploadRequest {
  'upload'?: (number | string | Long);
  'start'?: (number | string | Long);
  'end'?: (number | string | Long);
  '_end'?: "end";
}

export interface ReadUploadRequest__Output {
  'upload': (string);
  'start': (string);
  'end'?: (string);
  '_end'?: "end";
}
