// Original file: proto/meridian/v1/metadata.proto


export interface HistoryCoverageRequest {
}

export interface HistoryCoverageRequest__Output {
}
