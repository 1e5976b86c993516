// Original file: proto/meridian/v1/metadata.proto


export interface DemandRequest {
  'repository'?: (string);
}

export interface DemandRequest__Output {
  'repository': (string);
}
