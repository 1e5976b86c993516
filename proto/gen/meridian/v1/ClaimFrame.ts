// Original file: proto/meridian/v1/metadata.proto


export interface ClaimFrame {
  'isGranted'?: (boolean);
  'changes'?: (Buffer | Uint8Array | string)[];
}

export interface ClaimFrame__Output {
  'isGranted': (boolean);
  'changes': (Buffer)[];
}
