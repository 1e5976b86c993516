// Original file: proto/meridian/v1/metadata.proto

import type { Long } from '@grpc/proto-loader';

export interface ReservationCeilingAnswer {
  'untilMs'?: (number | string | Long);
}

export interface ReservationCeilingAnswer__Output {
  'untilMs': (string);
}
