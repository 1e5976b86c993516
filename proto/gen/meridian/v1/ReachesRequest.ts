// Original file: proto/meridian/v1/relay.proto


export interface ReachesRequest {
  'nodes'?: (string)[];
}

export interface ReachesRequest__Output {
  'nodes': (string)[];
}
