// Original file: proto/meridian/v1/metadata.proto

import type { Long } from '@grpc/proto-loader';

export interface _meridian_v1_HistoriesAnswer_FirstPush {
  'repo'?: (string);
  'digest'?: (string);
  'atMs'?: (number | string | Long);
}

export interface _meridian_v1_HistoriesAnswer_FirstPush__Output {
  'repo': (string);
  'digest': (string);
  'atMs': (string);
}

export interface _meridian_v1_HistoriesAnswer_FormerTag {
  'repo'?: (string);
  'digest'?: (string);
  'tag'?: (string);
}

export interface _meridian_v1_HistoriesAnswer_FormerTag__Output {
  'repo': (string);
  'digest': (string);
  'tag': (string);
}

export interface _meridian_v1_HistoriesAnswer_History {
  'repo'?: (string);
  'tag'?: (string);
  'moves'?: (Buffer | Uint8Array | string)[];
}

export interface _meridian_v1_HistoriesAnswer_History__Output {
  'repo': (string);
  'tag': (string);
  'moves': (Buffer)[];
}

export interface _meridian_v1_HistoriesAnswer_LastLink {
  'repo'?: (string);
  'digest'?: (string);
  'link'?: (Buffer | Uint8Array | string);
}

export interface _meridian_v1_HistoriesAnswer_LastLink__Output {
  'repo': (string);
  'digest': (string);
  'link': (Buffer);
}

export interface HistoriesAnswer {
  'tags'?: (_meridian_v1_HistoriesAnswer_History)[];
  'lastLinks'?: (_meridian_v1_HistoriesAnswer_LastLink)[];
  'formerTags'?: (_meridian_v1_HistoriesAnswer_FormerTag)[];
  'firstPushes'?: (_meridian_v1_HistoriesAnswer_FirstPush)[];
  'next'?: (Buffer | Uint8Array | string);
}

export interface HistoriesAnswer__Output {
  'tags': (_meridian_v1_HistoriesAnswer_History__Output)[];
  'lastLinks': (_meridian_v1_HistoriesAnswer_LastLink__Output)[];
  'formerTags': (_meridian_v1_HistoriesAnswer_FormerTag__Output)[];
  'firstPushes': (_meridian_v1_HistoriesAnswer_FirstPush__Output)[];
  'next': (Buffer);
}
