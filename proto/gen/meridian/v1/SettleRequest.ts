// Original file: proto/meridian/v1/blobs.proto


export interface SettleRequest {
  'members'?: (string)[];
  'sparesFrozen'?: (boolean);
}

export interface SettleRequest__Output {
  'members': (string)[];
  'sparesFrozen': (boolean);
}
