// Original file: proto/meridian/v1/control.proto


export interface KeepJob {
  'digest'?: (string);
  'idleMs'?: (number | string);
}

export interface KeepJob__Output {
  'digest': (string);
  'idleMs': (number);
}
