// Original file: proto/meridian/v1/metadata.proto


export interface DemandResponse {
  'json'?: (string);
}

export interface DemandResponse__Output {
  'json': (string);
}
