// Original file: proto/meridian/v1/blobs.proto

import type { UpstreamManifest as _meridian_v1_UpstreamManifest, UpstreamManifest__Output as _meridian_v1_UpstreamManifest__Output } from '../../meridian/v1/UpstreamManifest.ts';
import type { UpstreamList as _meridian_v1_UpstreamList, UpstreamList__Output as _meridian_v1_UpstreamList__Output } from '../../meridian/v1/UpstreamList.ts';
import type { UpstreamFailure as _meridian_v1_UpstreamFailure, UpstreamFailure__Output as _meridian_v1_UpstreamFailure__Output } from '../../meridian/v1/UpstreamFailure.ts';

export interface UpstreamReply {
  'digest'?: (string);
  'manifest'?: (_meridian_v1_UpstreamManifest | null);
  'tags'?: (_meridian_v1_UpstreamList | null);
  'referrers'?: (_meridian_v1_UpstreamList | null);
  'failure'?: (_meridian_v1_UpstreamFailure | null);
  'catalog'?: (_meridian_v1_UpstreamList | null);
  '_digest'?: "digest";
}

export interface UpstreamReply__Output {
  'digest'?: (string);
  'manifest': (_meridian_v1_UpstreamManifest__Output | null);
  'tags': (_meridian_v1_UpstreamList__Output | null);
  'referrers': (_meridian_v1_UpstreamList__Output | null);
  'failure': (_meridian_v1_UpstreamFailure__Output | null);
  'catalog': (_meridian_v1_UpstreamList__Output | null);
  '_digest'?: "digest";
}
