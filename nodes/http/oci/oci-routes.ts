/** The registry API. Where two paths match, the first wins, so `blobs/uploads/` stands before `blobs/<digest>`. */

import type { Route } from "../request/call.ts";
import { cachedBlob, cachedBlobHead, deleteBlob, getBlob, headBlob } from "./blobs.ts";
import { discover, getCatalog, getReferrers, getTags, ping } from "./listings.ts";
import {
  cachedManifest,
  cachedManifestHead,
  deleteManifest,
  getManifest,
  headManifest,
  putManifest,
} from "./manifests.ts";
import { deleteUpload, getUpload, patchUpload, postUpload, putUpload } from "./uploads.ts";

const UPLOADS = "/v2/<name>/blobs/uploads/";
const UPLOAD = "/v2/<name>/blobs/uploads/<id>";
const BLOB = "/v2/<name>/blobs/<digest>";
const MANIFEST = "/v2/<name>/manifests/<reference>";
const TAGS = "/v2/<name>/tags/list";
const REFERRERS = "/v2/<name>/referrers/<digest>";
const DISCOVER = "/v2/_oci/ext/discover";
const DISCOVER_IN = "/v2/<name>/_oci/ext/discover";

// biome-ignore format: the columns of the table are the point
export const OCI_ROUTES: readonly Route[] = [
  // numbered as in distribution-spec, "Endpoints"
  /*  1 */ { method: "GET",    path: "/v2/",           access: "login",   handle: ping,           getCached: ping },
  /*    */ { method: "HEAD",   path: "/v2/",           access: "login",   handle: ping,           getCached: ping },
  /*  4 */ { method: "POST",   path: UPLOADS,          access: "push",    handle: postUpload,     readsBody: true },
  /* 11 is 4 with ?mount= */
  /*  5 */ { method: "PATCH",  path: UPLOAD,           access: "push",    handle: patchUpload,    readsBody: true },
  /*  6 */ { method: "PUT",    path: UPLOAD,           access: "push",    handle: putUpload,      readsBody: true },
  /* 13 */ { method: "GET",    path: UPLOAD,           access: "push",    handle: getUpload },
  /*    */ { method: "HEAD",   path: UPLOAD,           access: "push",    handle: getUpload },
  /* 14 */ { method: "DELETE", path: UPLOAD,           access: "push",    handle: deleteUpload },
  /*  2 */ { method: "GET",    path: BLOB,             access: "pull",    handle: getBlob,        getCached: cachedBlob },
  /*    */ { method: "HEAD",   path: BLOB,             access: "pull",    handle: headBlob,       getCached: cachedBlobHead },
  /* 10 */ { method: "DELETE", path: BLOB,             access: "delete",  handle: deleteBlob },
  /*  3 */ { method: "GET",    path: MANIFEST,         access: "pull",    handle: getManifest,    getCached: cachedManifest },
  /*    */ { method: "HEAD",   path: MANIFEST,         access: "pull",    handle: headManifest,   getCached: cachedManifestHead },
  /*  7 */ { method: "PUT",    path: MANIFEST,         access: "push",    handle: putManifest,    readsBody: true },
  /*  9 */ { method: "DELETE", path: MANIFEST,         access: "delete",  handle: deleteManifest },
  /*  8 */ { method: "GET",    path: TAGS,             access: "pull",    handle: getTags, isScan: true },
  /*    */ { method: "HEAD",   path: TAGS,             access: "pull",    handle: getTags, isScan: true },
  /* 12 */ { method: "GET",    path: REFERRERS,        access: "pull",    handle: getReferrers, isScan: true },
  /*    */ { method: "HEAD",   path: REFERRERS,        access: "pull",    handle: getReferrers, isScan: true },

  // not in the specification's table, but expected by clients
  { method: "GET",  path: "/v2/_catalog",              access: "catalog", handle: getCatalog, isScan: true },
  { method: "HEAD", path: "/v2/_catalog",              access: "catalog", handle: getCatalog, isScan: true },
  { method: "GET",  path: DISCOVER,                    access: "login",   handle: discover },
  { method: "GET",  path: DISCOVER_IN,                 access: "pull",    handle: discover },
];
