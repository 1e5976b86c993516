// Original file: proto/meridian/v1/control.proto


export interface LateEvents {
  'worker'?: (string);
  'delayMs'?: (number | string);
}

export interface LateEvents__Output {
  'worker': (string);
  'delayMs': (number);
}
