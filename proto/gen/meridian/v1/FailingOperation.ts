// Original file: proto/meridian/v1/control.proto


export interface FailingOperation {
  'operation'?: (string);
  'reason'?: (string);
  'forMs'?: (number | string);
  'needsRestart'?: (boolean);
}

export interface FailingOperation__Output {
  'operation': (string);
  'reason': (string);
  'forMs': (number);
  'needsRestart': (boolean);
}
