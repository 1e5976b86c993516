// Original file: proto/meridian/v1/metadata.proto


export interface ForgottenAnswer {
  'isBehind'?: (boolean);
  'held'?: (Buffer | Uint8Array | string);
  'changes'?: (Buffer | Uint8Array | string)[];
}

export interface ForgottenAnswer__Output {
  'isBehind': (boolean);
  'held': (Buffer);
  'changes': (Buffer)[];
}
