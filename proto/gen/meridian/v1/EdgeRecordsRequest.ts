// Original file: proto/meridian/v1/metadata.proto


export interface EdgeRecordsRequest {
  'json'?: (string);
}

export interface EdgeRecordsRequest__Output {
  'json': (string);
}
