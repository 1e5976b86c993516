// Original file: proto/meridian/v1/relay.proto

import type { HaveAnswer as _meridian_v1_HaveAnswer, HaveAnswer__Output as _meridian_v1_HaveAnswer__Output } from '../../meridian/v1/HaveAnswer.ts';
import type { HoldAnswer as _meridian_v1_HoldAnswer, HoldAnswer__Output as _meridian_v1_HoldAnswer__Output } from '../../meridian/v1/HoldAnswer.ts';
import type { ImageState as _meridian_v1_ImageState, ImageState__Output as _meridian_v1_ImageState__Output } from '../../meridian/v1/ImageState.ts';
import type { NodeReport as _meridian_v1_NodeReport, NodeReport__Output as _meridian_v1_NodeReport__Output } from '../../meridian/v1/NodeReport.ts';
import type { ReserveTagsAnswer as _meridian_v1_ReserveTagsAnswer, ReserveTagsAnswer__Output as _meridian_v1_ReserveTagsAnswer__Output } from '../../meridian/v1/ReserveTagsAnswer.ts';

export interface ForwardAnswer {
  'have'?: (_meridian_v1_HaveAnswer | null);
  'hold'?: (_meridian_v1_HoldAnswer | null);
  'image'?: (_meridian_v1_ImageState | null);
  'report'?: (_meridian_v1_NodeReport | null);
  'reserved'?: (_meridian_v1_ReserveTagsAnswer | null);
  'answer'?: "have"|"hold"|"image"|"report"|"reserved";
}

export interface ForwardAnswer__Output {
  'have'?: (_meridian_v1_HaveAnswer__Output | null);
  'hold'?: (_meridian_v1_HoldAnswer__Output | null);
  'image'?: (_meridian_v1_ImageState__Output | null);
  'report'?: (_meridian_v1_NodeReport__Output | null);
  'reserved'?: (_meridian_v1_ReserveTagsAnswer__Output | null);
  'answer'?: "have"|"hold"|"image"|"report"|"reserved";
}
