/**
 * Certificate chains. OpenSSL checks one only during the handshake, and a connection can stay open for
 * months.
 */
import { X509Certificate } from "node:crypto"
import type * as Tls from "node:tls"

/** All certificates of a PEM text. Throws if there is none, or if one is malformed. */
export const parse = (pem: string): readonly [X509Certificate, ...Array<X509Certificate>] => {
  const [first = pem, ...others] =
    pem.match(/-----BEGIN [A-Z0-9 ]*CERTIFICATE-----[^-]*-----END [^-]*-----/g) ?? []
  return [new X509Certificate(first), ...others.map((block) => new X509Certificate(block))]
}

/** Why a chain is no longer trusted with these authorities at this time; `undefined` while it is. */
export type Check = (authorities: ReadonlyArray<X509Certificate>, nowMillis: number) => string | undefined

/** For the other end of a connection that OpenSSL has just accepted, with `authorities`. */
export const checkOf = (peer: Tls.PeerCertificate, authorities: ReadonlyArray<X509Certificate>): Check => {
  const chain = new Set<Tls.DetailedPeerCertificate>()
  // A root is its own issuer. The types are wrong: the issuer may be missing, and a closed socket has no
  // certificate.
  let link = peer as Tls.DetailedPeerCertificate | undefined
  for (; link?.raw !== undefined && !chain.has(link); link = link.issuerCertificate) chain.add(link)
  const links = Array.from(chain)
  // OpenSSL cannot have used one that had expired already, such as an old cross-signed root.
  const expiresMillis = Math.min(
    ...links
      .map(({ valid_to }) => Date.parse(valid_to))
      .filter((millis, at) => at === 0 || millis > Date.now())
  )
  const trustedBy = (trusted: ReadonlyArray<X509Certificate>, fingerprints: ReadonlyArray<string>) =>
    fingerprints.filter((fingerprint) => trusted.some(({ fingerprint256 }) => fingerprint256 === fingerprint))
  const anchors = trustedBy(
    authorities,
    links.map(({ fingerprint256 }) => fingerprint256)
  )
  return (current, nowMillis) => {
    if (nowMillis > expiresMillis) return "its certificate, or another in its chain, has expired"
    return trustedBy(current, anchors).length < anchors.length
      ? "its authority is no longer trusted"
      : undefined
  }
}
