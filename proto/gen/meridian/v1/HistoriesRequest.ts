// Original file: proto/meridian/v1/metadata.proto


export interface HistoriesRequest {
  'skipped'?: (Buffer | Uint8Array | string);
  'from'?: (Buffer | Uint8Array | string);
}

export interface HistoriesRequest__Output {
  'skipped': (Buffer);
  'from': (Buffer);
}
