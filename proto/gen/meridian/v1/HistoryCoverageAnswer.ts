// Original file: proto/meridian/v1/metadata.proto


export interface HistoryCoverageAnswer {
  'applied'?: (Buffer | Uint8Array | string);
  'gaps'?: (Buffer | Uint8Array | string);
}

export interface HistoryCoverageAnswer__Output {
  'applied': (Buffer);
  'gaps': (Buffer);
}
