// Original file: proto/meridian/v1/metadata.proto


export interface WebhooksRequest {
  'retry'?: (string);
}

export interface WebhooksRequest__Output {
  'retry': (string);
}
