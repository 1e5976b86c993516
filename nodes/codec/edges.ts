/** Messages about the edges of a hub. */
import {
  type EdgeRecordsPage,
  type EdgeRecordsRequest,
  parseEdgeRecordsPage,
  parseEdgeRecordsRequest,
} from "../../shared/api/edge-records.ts";
import { required } from "./fields.ts";

export function edgeRequestFromMessage({ json }: { readonly json: string }): EdgeRecordsRequest {
  return required(parseEdgeRecordsRequest(json), "a request for records of edges cannot be read");
}

export function edgePageFromMessage({ json }: { readonly json: string }): EdgeRecordsPage {
  return required(parseEdgeRecordsPage(json), "the records of edges cannot be read");
}
