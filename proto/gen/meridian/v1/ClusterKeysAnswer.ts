// Original file: proto/meridian/v1/metadata.proto


export interface ClusterKeysAnswer {
  'keys'?: (Buffer | Uint8Array | string)[];
  'lacking'?: (string)[];
}

export interface ClusterKeysAnswer__Output {
  'keys': (Buffer)[];
  'lacking': (string)[];
}
