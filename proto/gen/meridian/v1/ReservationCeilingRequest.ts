// Original file: proto/meridian/v1/metadata.proto


export interface ReservationCeilingRequest {
}

export interface ReservationCeilingRequest__Output {
}
