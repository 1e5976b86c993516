// Original file: proto/meridian/v1/control.proto


export interface ReportRequest {
  'brief'?: (boolean);
}

export interface ReportRequest__Output {
  'brief': (boolean);
}
