// Original file: proto/meridian/v1/metadata.proto

import type { Long } from '@grpc/proto-loader';

export interface _meridian_v1_LastValuesAnswer_Link {
  'digest'?: (string);
  'mediaType'?: (string);
  'absent'?: (string)[];
  'pushed'?: (number | string | Long);
}

export interface _meridian_v1_LastValuesAnswer_Link__Output {
  'digest': (string);
  'mediaType': (string);
  'absent': (string)[];
  'pushed': (string);
}

export interface _meridian_v1_LastValuesAnswer_Target {
  'tag'?: (string);
  'digest'?: (string);
  'written'?: (number | string | Long);
  'pushed'?: (number | string | Long);
  'removed'?: (number | string | Long);
}

export interface _meridian_v1_LastValuesAnswer_Target__Output {
  'tag': (string);
  'digest': (string);
  'written': (string);
  'pushed': (string);
  'removed': (string);
}

export interface LastValuesAnswer {
  'links'?: (_meridian_v1_LastValuesAnswer_Link)[];
  'targets'?: (_meridian_v1_LastValuesAnswer_Target)[];
}

export interface LastValuesAnswer__Output {
  'links': (_meridian_v1_LastValuesAnswer_Link__Output)[];
  'targets': (_meridian_v1_LastValuesAnswer_Target__Output)[];
}
