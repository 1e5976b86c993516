// Original file: proto/meridian/v1/metadata.proto

import type { Long } from '@grpc/proto-loader';

export interface RepositoryPullsAnswer {
  'repositories'?: (string)[];
  'pulledMs'?: (number | string | Long)[];
  'completeSinceMs'?: (number | string | Long);
  'wallMs'?: (number | string | Long);
  'next'?: (string);
}

export interface RepositoryPullsAnswer__Output {
  'repositories': (string)[];
  'pulledMs': (string)[];
  'completeSinceMs': (string);
  'wallMs': (string);
  'next': (string);
}
