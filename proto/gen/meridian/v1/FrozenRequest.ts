// Original file: proto/meridian/v1/blobs.proto


export interface FrozenRequest {
  'group'?: (string)[];
  'digests'?: (string)[];
  'settled'?: (Buffer | Uint8Array | string);
  '_settled'?: "settled";
}

export interface FrozenRequest__Output {
  'group': (string)[];
  'digests': (string)[];
  'settled'?: (Buffer);
  '_settled'?: "settled";
}
