/**
 * Refuses compressed request bodies, for the node's HTTP server, the web server's commands and etcd's
 * gateway. Each of them answers 415, in its own format for errors.
 *
 * None of them decompresses a body, because it could grow a thousandfold before its memory is counted. If
 * they ignored the header instead, the key-value store would keep the compressed bytes as the value.
 */
import type { HttpServerRequest } from "effect/http/HttpServerRequest"

/** Whether the request declares an encoding such as gzip. `identity` is HTTP's name for no encoding. */
export const isEncoded = ({ headers }: HttpServerRequest): boolean => {
  const encoding = headers["content-encoding"]?.toLowerCase()
  return encoding !== undefined && encoding !== "" && encoding !== "identity"
}

export const refusalMessage: string =
  "This server decodes no Content-Encoding, so nothing was done. Send the body uncompressed, and without that header"
