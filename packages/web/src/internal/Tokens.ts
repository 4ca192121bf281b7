/**
 * How a page sends the token of its login. A browser cannot set `Authorization` for a WebSocket, and a URL
 * ends up in logs. So the token travels as one of the offered subprotocols, as with the API of Kubernetes.
 * Pages load this file.
 */
import * as Base64Url from "effect/encoding/Base64Url"
import * as Result from "effect/Result"

const prefix = "bearer."

/** The server must repeat one of the subprotocols in its response, and takes the first. */
export const toProtocols = (token: string): Array<string> => ["effect-raft", prefix + Base64Url.encode(token)]

/** Finds the token in the header `Sec-WebSocket-Protocol`. */
export const fromProtocols = (header: string | undefined): string | undefined => {
  const offered = header?.split(",", 2)[1]?.trim()
  if (offered?.startsWith(prefix) !== true) return undefined
  const token = Result.getOrElse(Base64Url.decodeString(offered.slice(prefix.length)), () => "")
  // Only what a header could have had.
  return /^[ -~]+$/.test(token) ? token : undefined
}
