// Original file: proto/meridian/v1/blobs.proto


export interface UpstreamFailure {
  'kind'?: (string);
  'message'?: (string);
  'retryAfterMs'?: (number | string);
  '_retryAfterMs'?: "retryAfterMs";
}

export interface UpstreamFailure__Output {
  'kind': (string);
  'message': (string);
  'retryAfterMs'?: (number);
  '_retryAfterMs'?: "retryAfterMs";
}
