// Original file: proto/meridian/v1/metadata.proto


export interface AwaitWritesAnswer {
}

export interface AwaitWritesAnswer__Output {
}
