// Original file: proto/meridian/v1/relay.proto

import type { HaveRequest as _meridian_v1_HaveRequest, HaveRequest__Output as _meridian_v1_HaveRequest__Output } from '../../meridian/v1/HaveRequest.ts';
import type { HoldRequest as _meridian_v1_HoldRequest, HoldRequest__Output as _meridian_v1_HoldRequest__Output } from '../../meridian/v1/HoldRequest.ts';
import type { ImageRequest as _meridian_v1_ImageRequest, ImageRequest__Output as _meridian_v1_ImageRequest__Output } from '../../meridian/v1/ImageRequest.ts';
import type { ReportRequest as _meridian_v1_ReportRequest, ReportRequest__Output as _meridian_v1_ReportRequest__Output } from '../../meridian/v1/ReportRequest.ts';
import type { ReserveTagsRequest as _meridian_v1_ReserveTagsRequest, ReserveTagsRequest__Output as _meridian_v1_ReserveTagsRequest__Output } from '../../meridian/v1/ReserveTagsRequest.ts';

export interface ForwardRequest {
  'node'?: (string);
  'have'?: (_meridian_v1_HaveRequest | null);
  'hold'?: (_meridian_v1_HoldRequest | null);
  'describeImage'?: (_meridian_v1_ImageRequest | null);
  'report'?: (_meridian_v1_ReportRequest | null);
  'reserveTags'?: (_meridian_v1_ReserveTagsRequest | null);
  'call'?: "have"|"hold"|"describeImage"|"report"|"reserveTags";
}

export interface ForwardRequest__Output {
  'node': (string);
  'have'?: (_meridian_v1_HaveRequest__Output | null);
  'hold'?: (_meridian_v1_HoldRequest__Output | null);
  'describeImage'?: (_meridian_v1_ImageRequest__Output | null);
  'report'?: (_meridian_v1_ReportRequest__Output | null);
  'reserveTags'?: (_meridian_v1_ReserveTagsRequest__Output | null);
  'call'?: "have"|"hold"|"describeImage"|"report"|"reserveTags";
}
