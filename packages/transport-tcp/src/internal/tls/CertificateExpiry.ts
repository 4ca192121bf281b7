/**
 * Tells the operator when the certificates in the TLS files expire, through a gauge and a daily warning.
 * `Credentials` calls it each time that it has read the files.
 */
import { BoundedLog } from "@effect-raft/core/unstable"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Metric from "effect/Metric"
import type { Loaded, TlsFiles } from "./CredentialFiles.ts"
import { namesOf } from "./Proof.ts"

const dayMillis = 24 * 60 * 60 * 1000
/**
 * Warnings begin this long before the certificate expires, or after two thirds of its lifetime if that is
 * later.
 */
const expiryWarningMillis = 30 * dayMillis

/**
 * Logs the warning for a file once a day. The whole process shares it, because its listeners and clients read
 * the same files.
 */
const warnDaily = BoundedLog.make("Warn", 1, dayMillis)

const expirySeconds = Metric.gauge("tls_certificate_expiry_seconds", {
  description: "Seconds until the earliest expiry of a certificate in this file"
})

/**
 * For the certificate file and for the CA file, finds the certificate that expires first. Updates the gauge,
 * and warns if that expiry is near.
 */
export const reportExpiry = Effect.fnUntraced(function* (files: TlsFiles, { chain, trustedCas }: Loaded) {
  const nowMillis = yield* Clock.currentTimeMillis
  const contents = [
    { file: files.certFile, certificates: chain },
    { file: files.caFile, certificates: trustedCas }
  ]
  for (const { certificates, file } of contents) {
    const earliest = certificates.reduce((one, other) => (other.validToDate < one.validToDate ? other : one))
    const { validFromDate, validTo, validToDate } = earliest
    const leftMillis = validToDate.getTime() - nowMillis
    const lifetimeMillis = validToDate.getTime() - validFromDate.getTime()
    yield* Metric.update(Metric.withAttributes(expirySeconds, { file }), Math.floor(leftMillis / 1000))
    if (leftMillis < Math.min(expiryWarningMillis, lifetimeMillis / 3))
      yield* warnDaily(
        `${file} ${validTo}`,
        `The certificate in ${file} is valid until ${validTo} (${namesOf(earliest)}). Replace it before then, or new connections will fail`
      )
  }
})
