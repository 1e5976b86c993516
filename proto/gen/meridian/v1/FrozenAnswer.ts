// Original file: proto/meridian/v1/blobs.proto


export interface FrozenAnswer {
  'digests'?: (string)[];
}

export interface FrozenAnswer__Output {
  'digests': (string)[];
}
