// Original file: proto/meridian/v1/metadata.proto


export interface LastPullsRequest {
  'repository'?: (string);
  'references'?: (string)[];
}

export interface LastPullsRequest__Output {
  'repository': (string);
  'references': (string)[];
}
