// Original file: proto/meridian/v1/blobs.proto


export interface ReclaimRequest {
  'node'?: (string);
  'isDryRun'?: (boolean);
  'deletesUnknown'?: (boolean);
}

export interface ReclaimRequest__Output {
  'node': (string);
  'isDryRun': (boolean);
  'deletesUnknown': (boolean);
}
