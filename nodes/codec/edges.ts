/** Messages about the edges of a hub. */
import {
  type EdgeRecordsPage,
  type EdgeRecordsRequest,
  parseEdgeRecordsPage,
  parseEdgeRecordsRequest,
} from "../../shared/api/edge-records.ts";
import { MalformedMessageError } from "./fields.ts";

export function edgeRequestFromMessage({ json }: { readonly json: string }): EdgeRecordsRequest {
  const request = parseEdgeRecordsRequest(json);
  if (request === undefined) throw new MalformedMessageError("a request for records of edges cannot be read");
  return request;
}

export function edgePageFromMessage({ json }: { readonly json: string }): EdgeRecordsPage {
  const page = parseEdgeRecordsPage(json);
  if (page === undefined) throw new MalformedMessageError("the records of edges cannot be read");
  return page;
}
