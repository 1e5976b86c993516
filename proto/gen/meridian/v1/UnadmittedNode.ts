// Original file: proto/meridian/v1/control.proto


export interface UnadmittedNode {
  'node'?: (string);
  'address'?: (string);
  'reason'?: (string);
}

export interface UnadmittedNode__Output {
  'node': (string);
  'address': (string);
  'reason': (string);
}
