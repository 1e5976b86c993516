// Original file: proto/meridian/v1/relay.proto

import type * as grpc from '@grpc/grpc-js'
import type { MethodDefinition } from '@grpc/proto-loader'
import type { ForwardAnswer as _meridian_v1_ForwardAnswer, ForwardAnswer__Output as _meridian_v1_ForwardAnswer__Output } from '../../meridian/v1/ForwardAnswer.ts';
import type { ForwardRequest as _meridian_v1_ForwardRequest, ForwardRequest__Output as _meridian_v1_ForwardRequest__Output } from '../../meridian/v1/ForwardRequest.ts';
import type { ReachesAnswer as _meridian_v1_ReachesAnswer, ReachesAnswer__Output as _meridian_v1_ReachesAnswer__Output } from '../../meridian/v1/ReachesAnswer.ts';
import type { ReachesRequest as _meridian_v1_ReachesRequest, ReachesRequest__Output as _meridian_v1_ReachesRequest__Output } from '../../meridian/v1/ReachesRequest.ts';

export interface RelayClient extends grpc.Client {
  Forward(argument: _meridian_v1_ForwardRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_meridian_v1_ForwardAnswer__Output>): grpc.ClientUnaryCall;
  Forward(argument: _meridian_v1_ForwardRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_meridian_v1_ForwardAnswer__Output>): grpc.ClientUnaryCall;
  Forward(argument: _meridian_v1_ForwardRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_meridian_v1_ForwardAnswer__Output>): grpc.ClientUnaryCall;
  Forward(argument: _meridian_v1_ForwardRequest, callback: grpc.requestCallback<_meridian_v1_ForwardAnswer__Output>): grpc.ClientUnaryCall;
  forward(argument: _meridian_v1_ForwardRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_meridian_v1_ForwardAnswer__Output>): grpc.ClientUnaryCall;
  forward(argument: _meridian_v1_ForwardRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_meridian_v1_ForwardAnswer__Output>): grpc.ClientUnaryCall;
  forward(argument: _meridian_v1_ForwardRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_meridian_v1_ForwardAnswer__Output>): grpc.ClientUnaryCall;
  forward(argument: _meridian_v1_ForwardRequest, callback: grpc.requestCallback<_meridian_v1_ForwardAnswer__Output>): grpc.ClientUnaryCall;
  
  Reaches(argument: _meridian_v1_ReachesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_meridian_v1_ReachesAnswer__Output>): grpc.ClientUnaryCall;
  Reaches(argument: _meridian_v1_ReachesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_meridian_v1_ReachesAnswer__Output>): grpc.ClientUnaryCall;
  Reaches(argument: _meridian_v1_ReachesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_meridian_v1_ReachesAnswer__Output>): grpc.ClientUnaryCall;
  Reaches(argument: _meridian_v1_ReachesRequest, callback: grpc.requestCallback<_meridian_v1_ReachesAnswer__Output>): grpc.ClientUnaryCall;
  reaches(argument: _meridian_v1_ReachesRequest, metadata: grpc.Metadata, options: grpc.CallOptions, callback: grpc.requestCallback<_meridian_v1_ReachesAnswer__Output>): grpc.ClientUnaryCall;
  reaches(argument: _meridian_v1_ReachesRequest, metadata: grpc.Metadata, callback: grpc.requestCallback<_meridian_v1_ReachesAnswer__Output>): grpc.ClientUnaryCall;
  reaches(argument: _meridian_v1_ReachesRequest, options: grpc.CallOptions, callback: grpc.requestCallback<_meridian_v1_ReachesAnswer__Output>): grpc.ClientUnaryCall;
  reaches(argument: _meridian_v1_ReachesRequest, callback: grpc.requestCallback<_meridian_v1_ReachesAnswer__Output>): grpc.ClientUnaryCall;
  
}

export interface RelayHandlers extends grpc.UntypedServiceImplementation {
  Forward: grpc.handleUnaryCall<_meridian_v1_ForwardRequest__Output, _meridian_v1_ForwardAnswer>;
  
  Reaches: grpc.handleUnaryCall<_meridian_v1_ReachesRequest__Output, _meridian_v1_ReachesAnswer>;
  
}

export interface RelayDefinition extends grpc.ServiceDefinition {
  Forward: MethodDefinition<_meridian_v1_ForwardRequest, _meridian_v1_ForwardAnswer, _meridian_v1_ForwardRequest__Output, _meridian_v1_ForwardAnswer__Output>
  Reaches: MethodDefinition<_meridian_v1_ReachesRequest, _meridian_v1_ReachesAnswer, _meridian_v1_ReachesRequest__Output, _meridian_v1_ReachesAnswer__Output>
}
