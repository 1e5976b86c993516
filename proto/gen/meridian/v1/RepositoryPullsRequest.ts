// Original file: proto/meridian/v1/metadata.proto


export interface RepositoryPullsRequest {
  'after'?: (string);
}

export interface RepositoryPullsRequest__Output {
  'after': (string);
}
