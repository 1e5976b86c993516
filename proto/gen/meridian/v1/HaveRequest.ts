// Original file: proto/meridian/v1/blobs.proto


export interface HaveRequest {
  'repository'?: (string);
  'digests'?: (string)[];
  'pinMs'?: (number | string);
  'withSources'?: (boolean);
  '_repository'?: "repository";
  '_pinMs'?: "pinMs";
}

export interface HaveRequest__Output {
  'repository'?: (string);
  'digests': (string)[];
  'pinMs'?: (number);
  'withSources': (boolean);
  '_repository'?: "repository";
  '_pinMs'?: "pinMs";
}
