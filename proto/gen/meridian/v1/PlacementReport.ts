// Original file: proto/meridian/v1/control.proto

import type { TransferReport as _meridian_v1_TransferReport, TransferReport__Output as _meridian_v1_TransferReport__Output } from '../../meridian/v1/TransferReport.ts';
import type { Long } from '@grpc/proto-loader';

export interface PlacementReport {
  'blobChanges'?: (number | string | Long);
  'blobLosses'?: (number | string | Long);
  'pauseReason'?: (string);
  'resumedVersion'?: (string);
  'isComparing'?: (boolean);
  'bytesPerSecond'?: (number | string | Long);
  'transfers'?: (_meridian_v1_TransferReport)[];
}

export interface PlacementReport__Output {
  'blobChanges': (string);
  'blobLosses': (string);
  'pauseReason': (string);
  'resumedVersion': (string);
  'isComparing': (boolean);
  'bytesPerSecond': (string);
  'transfers': (_meridian_v1_TransferReport__Output)[];
}
