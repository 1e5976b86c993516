// Original file: proto/meridian/v1/blobs.proto


export interface PurgeRequest {
  'step'?: (string);
  'repository'?: (string);
  'digests'?: (string)[];
  '_repository'?: "repository";
}

export interface PurgeRequest__Output {
  'step': (string);
  'repository'?: (string);
  'digests': (string)[];
  '_repository'?: "repository";
}
