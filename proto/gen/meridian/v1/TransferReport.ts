// Original file: proto/meridian/v1/control.proto

import type { Long } from '@grpc/proto-loader';

export interface TransferReport {
  'digest'?: (string);
  'receivedBytes'?: (number | string | Long);
  'bytesPerSecond'?: (number | string | Long);
  'standstill'?: (string);
}

export interface TransferReport__Output {
  'digest': (string);
  'receivedBytes': (string);
  'bytesPerSecond': (string);
  'standstill': (string);
}
