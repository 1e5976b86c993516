// Original file: proto/meridian/v1/blobs.proto


export interface UpstreamList {
  'entries'?: (string)[];
}

export interface UpstreamList__Output {
  'entries': (string)[];
}
