// Original file: proto/meridian/v1/metadata.proto


export interface ClusterKeysRequest {
  'ids'?: (string)[];
}

export interface ClusterKeysRequest__Output {
  'ids': (string)[];
}
