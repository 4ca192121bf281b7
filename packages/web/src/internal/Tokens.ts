/**
 * How a page sends its login token when it opens a WebSocket. A browser cannot set the `Authorization` header
 * for a WebSocket, and a token in the URL would end up in logs. So the token travels as one of the
 * subprotocols that the page offers, as in the API of Kubernetes. Sending it as the first message would
 * bypass the application's middleware, and make the server hold sockets for unknown callers. Pages load this
 * file, so it must not import server code.
 */
import * as Base64Url from "effect/encoding/Base64Url"
import * as Result from "effect/Result"

const prefix = "bearer."

/**
 * The subprotocols that a page offers. The server must name one of them in its response, and takes the first,
 * so the token comes second and is not sent back. It is encoded because a subprotocol allows only some
 * characters.
 */
export const toProtocols = (token: string): Array<string> => ["effect-raft", prefix + Base64Url.encode(token)]

/**
 * Finds the token in the header `Sec-WebSocket-Protocol`. Returns `undefined` if it is missing or malformed.
 */
export const fromProtocols = (header: string | undefined): string | undefined => {
  const second = header?.split(",", 2)[1]?.trim()
  if (second?.startsWith(prefix) !== true) return undefined
  const token = Result.getOrElse(Base64Url.decodeString(second.slice(prefix.length)), () => "")
  // The server copies the token into the `Authorization` header, so accept only printable ASCII.
  return /^[ -~]+$/.test(token) ? token : undefined
}
