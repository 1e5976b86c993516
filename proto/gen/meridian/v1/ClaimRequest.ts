// Original file: proto/meridian/v1/metadata.proto


export interface _meridian_v1_ClaimRequest_Target {
  'tag'?: (string);
  'digest'?: (string);
}

export interface _meridian_v1_ClaimRequest_Target__Output {
  'tag': (string);
  'digest': (string);
}

export interface ClaimRequest {
  'repository'?: (string);
  'tags'?: (_meridian_v1_ClaimRequest_Target)[];
}

export interface ClaimRequest__Output {
  'repository': (string);
  'tags': (_meridian_v1_ClaimRequest_Target__Output)[];
}
