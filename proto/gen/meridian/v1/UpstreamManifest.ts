// Original file: proto/meridian/v1/blobs.proto


export interface UpstreamManifest {
  'digest'?: (string);
  'mediaType'?: (string);
  'bytes'?: (Buffer | Uint8Array | string);
}

export interface UpstreamManifest__Output {
  'digest': (string);
  'mediaType': (string);
  'bytes': (Buffer);
}
