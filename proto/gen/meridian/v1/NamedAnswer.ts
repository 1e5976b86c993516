// Original file: proto/meridian/v1/blobs.proto


export interface NamedAnswer {
  'digests'?: (string)[];
}

export interface NamedAnswer__Output {
  'digests': (string)[];
}
