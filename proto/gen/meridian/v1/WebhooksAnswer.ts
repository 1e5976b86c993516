// Original file: proto/meridian/v1/metadata.proto


export interface WebhooksAnswer {
  'json'?: (string);
}

export interface WebhooksAnswer__Output {
  'json': (string);
}
