// Original file: proto/meridian/v1/control.proto


export interface UnlistedMember {
  'node'?: (string);
  'program'?: (string);
  'region'?: (string);
}

export interface UnlistedMember__Output {
  'node': (string);
  'program': (string);
  'region': (string);
}
