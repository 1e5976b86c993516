import { type MetricTable, REQUEST_SECONDS } from "./metric.ts";

export const HTTP_METRICS = {
  meridian_http_requests_total: {
    type: "counter",
    help: "Requests answered.",
    labels: ["method", "route", "code"],
  },
  meridian_http_request_duration_seconds: {
    type: "histogram",
    help: "Time from the headers of a request to the last byte of its response.",
    labels: ["method", "route"],
    buckets: REQUEST_SECONDS,
  },
  meridian_http_in_flight_requests: { type: "gauge", help: "Requests being answered.", labels: ["listener"] },
  meridian_http_connections: { type: "gauge", help: "Open client connections.", labels: ["listener"] },
  meridian_http_received_bytes_total: { type: "counter", help: "Bytes of request bodies.", labels: ["route"] },
  meridian_http_sent_bytes_total: { type: "counter", help: "Bytes of response bodies.", labels: ["route"] },
  meridian_http_rejected_total: {
    type: "counter",
    help: "Requests refused before they reached a route, or cut off to protect the node.",
    labels: ["reason"],
  },
  meridian_uploads_in_progress: { type: "gauge", help: "Upload sessions that are open.", labels: [] },
  meridian_uploads_total: {
    type: "counter",
    help: "Upload sessions that ended: finished, refused, cancelled, expired or abandoned.",
    labels: ["result"],
  },
  meridian_reads_forwarded_total: {
    type: "counter",
    help: "Reads passed on to another node because this one was not up to date enough: answered or unavailable.",
    labels: ["result"],
  },
} as const satisfies MetricTable;
