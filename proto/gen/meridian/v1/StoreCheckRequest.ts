// Original file: proto/meridian/v1/blobs.proto


export interface StoreCheckRequest {
  'after'?: (string);
  'isDeep'?: (boolean);
}

export interface StoreCheckRequest__Output {
  'after': (string);
  'isDeep': (boolean);
}
