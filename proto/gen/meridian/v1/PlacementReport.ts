// Original file: proto/meridian/v1/control.proto

import type { Long } from '@grpc/proto-loader';

export interface PlacementReport {
  'blobChanges'?: (number | string | Long);
  'blobLosses'?: (number | string | Long);
  'pauseReason'?: (string);
  'resumedVersion'?: (string);
  'isComparing'?: (boolean);
}

export interface PlacementReport__Output {
  'blobChanges': (string);
  'blobLosses': (string);
  'pauseReason': (string);
  'resumedVersion': (string);
  'isComparing': (boolean);
}
