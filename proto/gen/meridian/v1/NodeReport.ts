// Original file: proto/meridian/v1/control.proto

import type { NodeInfo as _meridian_v1_NodeInfo, NodeInfo__Output as _meridian_v1_NodeInfo__Output } from '../../meridian/v1/NodeInfo.ts';
import type { LagFrom as _meridian_v1_LagFrom, LagFrom__Output as _meridian_v1_LagFrom__Output } from '../../meridian/v1/LagFrom.ts';
import type { PlacementReport as _meridian_v1_PlacementReport, PlacementReport__Output as _meridian_v1_PlacementReport__Output } from '../../meridian/v1/PlacementReport.ts';
import type { WebhookStatus as _meridian_v1_WebhookStatus, WebhookStatus__Output as _meridian_v1_WebhookStatus__Output } from '../../meridian/v1/WebhookStatus.ts';
import type { UnadmittedNode as _meridian_v1_UnadmittedNode, UnadmittedNode__Output as _meridian_v1_UnadmittedNode__Output } from '../../meridian/v1/UnadmittedNode.ts';
import type { LateEvents as _meridian_v1_LateEvents, LateEvents__Output as _meridian_v1_LateEvents__Output } from '../../meridian/v1/LateEvents.ts';
import type { FailingOperation as _meridian_v1_FailingOperation, FailingOperation__Output as _meridian_v1_FailingOperation__Output } from '../../meridian/v1/FailingOperation.ts';
import type { UnlistedMember as _meridian_v1_UnlistedMember, UnlistedMember__Output as _meridian_v1_UnlistedMember__Output } from '../../meridian/v1/UnlistedMember.ts';
import type { BrokenLink as _meridian_v1_BrokenLink, BrokenLink__Output as _meridian_v1_BrokenLink__Output } from '../../meridian/v1/BrokenLink.ts';
import type { Long } from '@grpc/proto-loader';

export interface NodeReport {
  'nodeInfo'?: (_meridian_v1_NodeInfo | null);
  'held'?: (Buffer | Uint8Array | string);
  'uptimeMs'?: (number | string);
  'repositories'?: (number | string | Long);
  'tags'?: (number | string | Long);
  'stateHash'?: (string);
  'lag'?: (_meridian_v1_LagFrom)[];
  'parked'?: (Buffer | Uint8Array | string);
  'isLeaving'?: (boolean);
  'refusesBlobs'?: (boolean);
  'placement'?: (_meridian_v1_PlacementReport | null);
  'writeRefusal'?: (string);
  'diskFreeBytes'?: (number | string | Long);
  'diskTotalBytes'?: (number | string | Long);
  'domainReportJson'?: (string);
  'webhooks'?: (_meridian_v1_WebhookStatus)[];
  'isCatchingUp'?: (boolean);
  'uploadingTo'?: (string)[];
  'upstreamsJson'?: (string);
  'soloSinceMs'?: (number | string | Long);
  'isImpaired'?: (boolean);
  'unadmitted'?: (_meridian_v1_UnadmittedNode)[];
  'reachesCaller'?: (boolean);
  'lateEvents'?: (_meridian_v1_LateEvents)[];
  'streamsBlobs'?: (boolean);
  'syncJson'?: (string);
  'undialable'?: (string)[];
  'failing'?: (_meridian_v1_FailingOperation)[];
  'certificatesJson'?: (string);
  'unlisted'?: (_meridian_v1_UnlistedMember)[];
  'brokenLinks'?: (_meridian_v1_BrokenLink)[];
  'settingsFingerprints'?: ({[key: string]: string});
  'sharesBucket'?: (boolean);
}

export interface NodeReport__Output {
  'nodeInfo': (_meridian_v1_NodeInfo__Output | null);
  'held': (Buffer);
  'uptimeMs': (number);
  'repositories': (string);
  'tags': (string);
  'stateHash': (string);
  'lag': (_meridian_v1_LagFrom__Output)[];
  'parked': (Buffer);
  'isLeaving': (boolean);
  'refusesBlobs': (boolean);
  'placement': (_meridian_v1_PlacementReport__Output | null);
  'writeRefusal': (string);
  'diskFreeBytes': (string);
  'diskTotalBytes': (string);
  'domainReportJson': (string);
  'webhooks': (_meridian_v1_WebhookStatus__Output)[];
  'isCatchingUp': (boolean);
  'uploadingTo': (string)[];
  'upstreamsJson': (string);
  'soloSinceMs': (string);
  'isImpaired': (boolean);
  'unadmitted': (_meridian_v1_UnadmittedNode__Output)[];
  'reachesCaller': (boolean);
  'lateEvents': (_meridian_v1_LateEvents__Output)[];
  'streamsBlobs': (boolean);
  'syncJson': (string);
  'undialable': (string)[];
  'failing': (_meridian_v1_FailingOperation__Output)[];
  'certificatesJson': (string);
  'unlisted': (_meridian_v1_UnlistedMember__Output)[];
  'brokenLinks': (_meridian_v1_BrokenLink__Output)[];
  'settingsFingerprints': ({[key: string]: string});
  'sharesBucket': (boolean);
}
