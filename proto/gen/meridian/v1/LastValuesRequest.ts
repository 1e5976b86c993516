// Original file: proto/meridian/v1/metadata.proto


export interface LastValuesRequest {
  'repository'?: (string);
  'digests'?: (string)[];
  'tags'?: (string)[];
}

export interface LastValuesRequest__Output {
  'repository': (string);
  'digests': (string)[];
  'tags': (string)[];
}
