// Original file: proto/meridian/v1/metadata.proto


export interface EdgeRecordsAnswer {
  'json'?: (string);
}

export interface EdgeRecordsAnswer__Output {
  'json': (string);
}
