/**
 * Interprets the errors of Node.js and `fetch` for a request that got no response. `Endpoint.ts` uses this to
 * tell whether the request can have been sent, and to explain the failure to the user.
 */
import { ErrorText } from "@effect-raft/core/unstable"

/** An error of Node.js or of `fetch`. The real reason is often nested, in `cause` or in `errors`. */
interface SystemError extends Error {
  readonly code?: string
  readonly syscall?: string
  /** If a host name has several addresses, the error for each address that was tried. */
  readonly errors?: ReadonlyArray<unknown>
}

/** The message of `fetch` for a port that the Fetch standard blocks. That error has no code. */
const badPortMessage = "bad port"

/**
 * Matches the codes of Node.js and OpenSSL for a certificate that is not accepted, and for a server without
 * TLS. It excludes the codes of the HTTP parser (HPE_), because those errors occur after the request was
 * sent.
 */
const tlsHandshakeCodes = /^(?!HPE_).*(CERT|SIGNATURE|HOSTNAME|INVALID_|WRONG_VERSION|PACKET_LENGTH)/

/**
 * Whether the error or its causes show that no connection was made, so that the request cannot have been
 * sent.
 */
export const isConnectFailure = (error: unknown): boolean => {
  if (!ErrorText.isError(error)) return false
  const { cause, code, errors, syscall } = error as SystemError
  return (
    syscall === "connect" ||
    syscall === "getaddrinfo" ||
    code === "UND_ERR_CONNECT_TIMEOUT" ||
    tlsHandshakeCodes.test(code ?? "") ||
    error.message === badPortMessage ||
    (errors === undefined ? isConnectFailure(cause) : errors.every(isConnectFailure))
  )
}

/**
 * The message of the innermost error, which has the real reason, or the messages of all of them if there are
 * several. It is "" for a value that is not an error.
 */
export const describeRootCause = (error: unknown): string => {
  if (!ErrorText.isError(error)) return ""
  const { cause, code, errors, message } = error as SystemError
  if (code === "ERR_SSL_WRONG_VERSION_NUMBER") return "it does not use TLS; try http: instead of https:"
  if (message === badPortMessage)
    return "fetch does not connect to this port, because other protocols use it (bad port)"
  const innerMessages = (errors ?? [cause]).map(describeRootCause).filter(Boolean)
  return innerMessages.length > 0 ? innerMessages.join(", ") : message.replaceAll(/\s+/g, " ").trim()
}

/** The server has closed the connection, which is what a TLS server does when it receives plain HTTP. */
const connectionClosedCodes = ["UND_ERR_SOCKET", "ECONNRESET"]

/** The server's certificate is not signed by a CA that the client trusts. */
const untrustedCertificateCodes = [
  "DEPTH_ZERO_SELF_SIGNED_CERT",
  "SELF_SIGNED_CERT_IN_CHAIN",
  "UNABLE_TO_VERIFY_LEAF_SIGNATURE"
]

/** Adds advice to `detail` if the error suggests that the client lacks the settings for TLS. */
export const withTlsHint = (url: string, cause: unknown, detail: string): string => {
  if (url.startsWith("http:") && hasCode(cause, connectionClosedCodes))
    return `${detail}. If the node uses TLS, use https: instead of http:`
  if (hasCode(cause, untrustedCertificateCodes))
    return `${detail}. Pass this cluster's certificate authority and your certificate (--tls-ca, --tls-cert, --tls-key)`
  return detail
}

/** Whether the error or one of its causes has one of these codes. */
const hasCode = (error: unknown, codes: ReadonlyArray<string>): boolean => {
  if (!ErrorText.isError(error)) return false
  const { cause, code = "", errors = [cause] } = error as SystemError
  return codes.includes(code) || errors.some((inner) => hasCode(inner, codes))
}
