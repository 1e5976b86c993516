// Original file: proto/meridian/v1/blobs.proto


export interface ReclaimAnswer {
  'resultJson'?: (string);
}

export interface ReclaimAnswer__Output {
  'resultJson': (string);
}
