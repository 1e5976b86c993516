// Original file: proto/meridian/v1/blobs.proto


export interface UpstreamRequest {
  'method'?: (string);
  'repository'?: (string);
  'reference'?: (string);
  'url'?: (string);
  'isFollowing'?: (boolean);
}

export interface UpstreamRequest__Output {
  'method': (string);
  'repository': (string);
  'reference': (string);
  'url': (string);
  'isFollowing': (boolean);
}
