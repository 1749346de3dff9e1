// A proxy on the loopback address that prints each request as a line of JSON.
//
// Arguments: its port, the server's port, a status and an error code. Unless the status is 0, the
// first request of each kind for each object gets that error.
const fs = require("node:fs");
const http = require("node:http");

const [own, port, status, code] = process.argv.slice(-4);
const seen = new Set();

const server = http.createServer((request, response) => {
  const { method, url: path, headers } = request;
  // Without the values, because a retry may have another block id.
  const kind = `${method} ${path.replace(/=[^&]*/g, "")}`;
  const is_throttled = status !== "0" && !seen.has(kind);
  seen.add(kind);
  fs.writeSync(1, `${JSON.stringify({ method, path, headers, is_throttled })}\n`);
  if (is_throttled) {
    const body = `<Error><Code>${code}</Code><Message>Reduce your request rate.</Message></Error>`;
    request.resume().on("end", () => response.writeHead(Number(status)).end(body));
    return;
  }
  // The header `host` stays, because it is signed.
  const onward = http.request({ host: "127.0.0.1", port, method, path, headers }, (answer) =>
    answer.pipe(response.writeHead(answer.statusCode, answer.headers)),
  );
  request.on("error", () => onward.destroy());
  request.pipe(onward).on("error", () => response.destroy());
});
server.keepAliveTimeout = 0;
server.listen(Number(own), "127.0.0.1");
