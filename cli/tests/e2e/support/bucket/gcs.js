// A strict mock of Google Cloud Storage, written from https://cloud.google.com/storage/docs/xml-api.
// fake-gcs-server 1.56 has neither that API's multipart uploads nor its paging.
//
// Arguments: the port, an access token, and the name of the only KMS key. It writes two keys of a
// service account into its directory, `valid.json` and `wrong.json`, and keeps objects in memory.
const crypto = require("node:crypto");
const fs = require("node:fs");
const http = require("node:http");

const [port, accessToken, kmsKey] = process.argv.slice(-3);
const EMAIL = "broker@test.invalid";
const KMS_HEADER = "x-goog-encryption-kms-key-name";
const SCOPES = /auth\/(cloud-platform|devstorage\.(read_write|full_control))( |$)/;
const PART_BYTES_MIN = 5 << 20;
const PAGE_MAX = 1000;

const buckets = new Map();
const pageTokens = new Map();
const [publicKey] = ["valid", "wrong"].map((name) => {
  const pair = crypto.generateKeyPairSync("rsa", { modulusLength: 2048 });
  const private_key = pair.privateKey.export({ type: "pkcs8", format: "pem" });
  const key = { type: "service_account", client_email: EMAIL, private_key_id: name, private_key };
  fs.writeFileSync(`${name}.json`, JSON.stringify(key));
  return pair.publicKey;
});

const escaped = (text) => String(text).replaceAll("&", "&amp;").replaceAll("<", "&lt;");
const fields = (all) =>
  Object.entries(all)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `<${name}>${escaped(value)}</${name}>`)
    .join("");
const xml = (root, inside) => ({
  headers: { "content-type": "application/xml; charset=UTF-8" },
  body: `<?xml version='1.0' encoding='UTF-8'?><${root}>${inside}</${root}>`,
});

// Returns `value`, or ends the request with an error if there is none.
function need(value, status, Code, Message) {
  if (!value) throw { status, ...xml("Error", fields({ Code, Message })) };
  return value;
}

// A JWT that the service account has signed itself (https://google.aip.dev/auth/4111).
function isValidJwt(token) {
  try {
    const [head, claims, signature] = token.split(".").map((it) => Buffer.from(it, "base64url"));
    const [{ alg, kid }, { iss, sub, scope, iat, exp }] = [JSON.parse(head), JSON.parse(claims)];
    const [signed, now] = [Buffer.from(token.slice(0, token.lastIndexOf("."))), Date.now() / 1000];
    return (
      alg === "RS256" && kid === "valid" && iss === EMAIL && sub === EMAIL && SCOPES.test(scope) &&
      iat <= now + 60 && now < exp && exp - iat <= 3600 &&
      crypto.verify("sha256", signed, publicKey, signature)
    );
  } catch {
    return false;
  }
}

function stored(bytes, kms) {
  const etag = `"${crypto.createHash("md5").update(bytes).digest("hex")}"`;
  return { bytes, kms, etag, modified: new Date() };
}

function kmsOf(headers) {
  const name = headers[KMS_HEADER];
  need(!name || name === kmsKey, 403, "AccessDenied", "Permission denied on Cloud KMS key.");
  return name;
}

function uploadOf({ bucket, key, query }) {
  const upload = bucket.uploads.get(query.uploadId);
  need(upload?.key === key, 404, "NoSuchUpload", "The requested upload was not found.");
  return upload;
}

const objectOf = ({ bucket, key }) =>
  need(bucket.objects.get(key), 404, "NoSuchKey", "The specified key does not exist.");

function get(request) {
  const { bytes, kms, etag, modified } = objectOf(request);
  const headers = { etag, "last-modified": modified.toUTCString(), ...(kms && { [KMS_HEADER]: kms }) };
  const range = /^bytes=(\d+)-(\d*)$/.exec(request.headers.range);
  if (!range) return { headers, body: bytes };
  const [first, last] = [Number(range[1]), Math.min(range[2] || Infinity, bytes.length - 1)];
  need(first <= last, 416, "InvalidRange", "The requested range cannot be satisfied.");
  headers["content-range"] = `bytes ${first}-${last}/${bytes.length}`;
  return { status: 206, headers, body: bytes.subarray(first, last + 1) };
}

function put({ bucket, key, headers, body }) {
  bucket.objects.set(key, stored(body, kmsOf(headers)));
  return { headers: { etag: bucket.objects.get(key).etag } };
}

function remove(request) {
  objectOf(request);
  request.bucket.objects.delete(request.key);
  return { status: 204 };
}

function begin({ bucket, key, headers }) {
  const UploadId = crypto.randomBytes(54).toString("base64url");
  bucket.uploads.set(UploadId, { key, kms: kmsOf(headers), parts: new Map() });
  return xml("InitiateMultipartUploadResult", fields({ Key: key, UploadId }));
}

function putPart(request) {
  const [number, part] = [Number(request.query.partNumber), stored(request.body)];
  need(number >= 1 && number <= 10000, 400, "InvalidArgument", "Invalid part number.");
  uploadOf(request).parts.set(number, part);
  return { headers: { etag: part.etag } };
}

function complete(request) {
  const { key, kms, parts } = uploadOf(request);
  const listed = request.body.toString().match(/<Part>.*?<\/Part>/gs);
  let previous = 0;
  const pieces = need(listed, 400, "MalformedXML", "No part is listed.").map((text, at) => {
    const number = Number(/<PartNumber>(\d+)</.exec(text)?.[1]);
    const part = parts.get(number);
    need(part && text.includes(`<ETag>${part.etag}<`), 400, "InvalidPart", "No such part.");
    need(number > previous, 400, "InvalidPartOrder", "The parts are not in ascending order.");
    const isLargeEnough = at === listed.length - 1 || part.bytes.length >= PART_BYTES_MIN;
    need(isLargeEnough, 400, "EntityTooSmall", "A part before the last is smaller than 5 MiB.");
    previous = number;
    return part.bytes;
  });
  const object = stored(Buffer.concat(pieces), kms);
  request.bucket.objects.set(key, object);
  request.bucket.uploads.delete(request.query.uploadId);
  return xml("CompleteMultipartUploadResult", fields({ Key: key, ETag: object.etag }));
}

function abort(request) {
  uploadOf(request);
  request.bucket.uploads.delete(request.query.uploadId);
  return { status: 204 };
}

function list({ bucket, query }) {
  const { "list-type": type, "continuation-token": token, "start-after": start = "", ...rest } = query;
  const { prefix = "", "max-keys": max = PAGE_MAX, ...unknown } = rest;
  need(type === "2" && !Object.keys(unknown).length, 400, "InvalidArgument", "Invalid argument.");
  const after = token ? need(pageTokens.get(token), 400, "InvalidArgument", "Invalid token.") : start;
  const keys = [...bucket.objects.keys()].filter((it) => it.startsWith(prefix) && it > after).sort();
  const page = keys.slice(0, Math.min(max, PAGE_MAX));
  const IsTruncated = page.length < keys.length;
  const NextContinuationToken = IsTruncated ? crypto.randomUUID() : undefined;
  if (IsTruncated) pageTokens.set(NextContinuationToken, page.at(-1));
  const contents = page.map((Key) => {
    const { bytes, etag, modified } = bucket.objects.get(Key);
    const all = { Key, LastModified: modified.toISOString(), ETag: etag, Size: bytes.length };
    return `<Contents>${fields(all)}</Contents>`;
  });
  const head = fields({ KeyCount: page.length, IsTruncated, NextContinuationToken });
  return xml("ListBucketResult", head + contents.join(""));
}

function removeBucket({ bucket, name }) {
  need(!bucket.objects.size, 409, "BucketNotEmpty", "The bucket is not empty.");
  buckets.delete(name);
  return { status: 204 };
}

const OF_BUCKET = { GET: list, DELETE: removeBucket };
// By the method and the names of the parameters.
const OF_OBJECT = {
  GET: get,
  HEAD: get,
  PUT: put,
  DELETE: remove,
  "POST uploads": begin,
  "PUT partNumber uploadId": putPart,
  "POST uploadId": complete,
  "DELETE uploadId": abort,
};

function serve({ method, url, headers }, body) {
  need(headers.authorization, 403, "AccessDenied", "Anonymous caller does not have access.");
  const token = /^Bearer (.+)$/.exec(headers.authorization)?.[1];
  need(token === accessToken || isValidJwt(token), 401, "AuthenticationRequired", "Invalid token.");
  const hasLength = headers["content-length"] || headers["transfer-encoding"];
  need(hasLength || !["PUT", "POST"].includes(method), 411, "MissingContentLength", "No length.");
  const isMixed = Object.keys(headers).some((it) => it.startsWith("x-amz-"));
  need(!isMixed, 400, "InvalidArgument", "The mock takes no header of S3.");
  const { pathname, searchParams } = new URL(url, "http://127.0.0.1");
  const [name, key] = /^\/([^/]*)\/?(.*)$/.exec(pathname).slice(1).map(decodeURIComponent);
  if (method === "PUT" && !key) {
    need(!buckets.has(name), 409, "BucketAlreadyOwnedByYou", "You already own this bucket.");
    buckets.set(name, { objects: new Map(), uploads: new Map() });
    return {};
  }
  const bucket = need(buckets.get(name), 404, "NoSuchBucket", "The specified bucket does not exist.");
  const query = Object.fromEntries(searchParams);
  const call = key ? OF_OBJECT[[method, ...Object.keys(query).sort()].join(" ")] : OF_BUCKET[method];
  need(call, 400, "InvalidArgument", "The mock does not know this request.");
  return call({ name, bucket, key, query, headers, body });
}

const server = http.createServer((request, response) => {
  const pieces = [];
  const respond = ({ status = 200, headers, body = "" }) =>
    response.writeHead(status, { ...headers, "content-length": Buffer.byteLength(body) }).end(body);
  request.on("data", (piece) => pieces.push(piece));
  // A broken request has no end, so nothing of it is kept.
  request.on("end", () => {
    try {
      respond(serve(request, Buffer.concat(pieces)));
    } catch (error) {
      if (!error.status) throw error;
      respond(error);
    }
  });
});
server.keepAliveTimeout = 0;
server.listen(Number(port), "127.0.0.1");
