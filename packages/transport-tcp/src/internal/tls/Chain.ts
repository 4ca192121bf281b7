/**
 * Parses certificate chains, and checks whether the chain of an open connection is still trusted.
 *
 * OpenSSL verifies a chain only during the handshake, but a connection can stay open for months. Meanwhile a
 * certificate may expire, or the operator may stop trusting a CA. So `Credentials` keeps a `Check` for each
 * connection, and runs it periodically.
 */
import { X509Certificate } from "node:crypto"
import type * as Tls from "node:tls"

/** All certificates of a PEM text. Throws if there is none, or if one is malformed. */
export const parse = (pem: string): readonly [X509Certificate, ...Array<X509Certificate>] => {
  const blocks = pem.match(/-----BEGIN [A-Z0-9 ]*CERTIFICATE-----[^-]*-----END [^-]*-----/g) ?? []
  // If there is no block, parse the whole text, so that OpenSSL reports what is wrong with it.
  const [first = pem, ...others] = blocks
  return [new X509Certificate(first), ...others.map((block) => new X509Certificate(block))]
}

/**
 * Returns why a chain is no longer trusted, given the CAs that are trusted now, or `undefined` if it still
 * is.
 */
export type Check = (trustedCas: ReadonlyArray<X509Certificate>, nowMillis: number) => string | undefined

/**
 * Creates the check for the other end of a connection, whose certificate `peer` OpenSSL has just accepted.
 * The check fails once a certificate in the chain has expired, or once any CA of the chain that is in
 * `casAtHandshake` is no longer trusted.
 */
export const checkOf = (peer: Tls.PeerCertificate, casAtHandshake: ReadonlyArray<X509Certificate>): Check => {
  const chain = chainOf(peer)
  // Ignore an issuer that has expired already, such as an old cross-signed root. OpenSSL cannot have relied
  // on it. The other end's own certificate, at index 0, always counts.
  const expiryTimes = chain
    .map(({ valid_to }) => Date.parse(valid_to))
    .filter((millis, index) => index === 0 || millis > Date.now())
  const expiresMillis = Math.min(...expiryTimes)
  const trustAnchors = chain
    .map(({ fingerprint256 }) => fingerprint256)
    .filter((fingerprint) => hasFingerprint(casAtHandshake, fingerprint))

  return (trustedCas, nowMillis) => {
    if (nowMillis > expiresMillis) return "its certificate, or another in its chain, has expired"
    const isStillTrusted = trustAnchors.every((fingerprint) => hasFingerprint(trustedCas, fingerprint))
    return isStillTrusted ? undefined : "the CA that signed its certificate is no longer trusted"
  }
}

/** The certificate, followed by its issuer, by that one's issuer, and so on. */
const chainOf = (peer: Tls.PeerCertificate): Array<Tls.DetailedPeerCertificate> => {
  const chain = new Set<Tls.DetailedPeerCertificate>()
  // Node's types are wrong: an issuer may be missing, and a closed socket has no certificate.
  let certificate = peer as Tls.DetailedPeerCertificate | undefined
  // A root is its own issuer, so stop at a certificate that we have seen.
  while (certificate?.raw !== undefined && !chain.has(certificate)) {
    chain.add(certificate)
    certificate = certificate.issuerCertificate
  }
  return Array.from(chain)
}

const hasFingerprint = (certificates: ReadonlyArray<X509Certificate>, fingerprint: string): boolean =>
  certificates.some(({ fingerprint256 }) => fingerprint256 === fingerprint)
