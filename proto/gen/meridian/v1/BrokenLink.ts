// Original file: proto/meridian/v1/control.proto


export interface BrokenLink {
  'node'?: (string);
  'stalled'?: (boolean);
  'relays'?: (string)[];
}

export interface BrokenLink__Output {
  'node': (string);
  'stalled': (boolean);
  'relays': (string)[];
}
