// Original file: proto/meridian/v1/control.proto


export interface DepartRequest {
  'node'?: (string);
  'action'?: (string);
  'isForced'?: (boolean);
}

export interface DepartRequest__Output {
  'node': (string);
  'action': (string);
  'isForced': (boolean);
}
