/**
 * Reads the three TLS files of a listener or a client, parses them, and checks that they fit together.
 * `Credentials` does this at the start, and at each reload. Every problem is a `CredentialsInvalid` that
 * names the file.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as NodeCrypto from "node:crypto"
import type { X509Certificate } from "node:crypto"
import * as NodeFs from "node:fs/promises"
import * as Tls from "node:tls"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Chain from "./Chain.ts"

/**
 * Paths of the certificates and the key; all files are in PEM format.
 *
 * @since 0.1.0
 * @category models
 */
export interface TlsFiles {
  /** This node's certificate. Intermediate certificates may follow in the same file. */
  readonly certFile: string
  /** The private key of the certificate, without a passphrase. */
  readonly keyFile: string
  /** The certificates of the trusted certificate authorities, which may be intermediate ones. */
  readonly caFile: string
}

/** The contents of the files, in PEM, as options for `Tls.createSecureContext`. */
export interface Pem {
  readonly cert: string
  readonly key: string
  readonly ca: string
  /**
   * Without this, OpenSSL trusts an intermediate CA in `ca` only together with its root, and that root would
   * also let in the certificates of all its other intermediate CAs.
   */
  readonly allowPartialTrustChain: true
}

/** The contents of the three files, parsed and found to fit together. */
export interface Loaded {
  readonly pem: Pem
  readonly certificate: X509Certificate
  /** `certificate`, followed by the intermediate certificates in its file. */
  readonly chain: ReadonlyArray<X509Certificate>
  readonly trustedCas: ReadonlyArray<X509Certificate>
}

/**
 * A TLS file cannot be read, or has the wrong contents.
 *
 * @since 0.1.0
 * @category errors
 */
export class CredentialsInvalid extends Schema.TaggedError<CredentialsInvalid>()("CredentialsInvalid", {
  detail: Schema.String
}) {
  override get message() {
    return this.detail
  }
}

/**
 * Reads the files, and checks them. If they are unchanged, it returns `previous` itself, because parsing
 * costs as much as a handshake. It fails if the certificate has expired, even if that is unchanged.
 */
export const load = Effect.fnUntraced(function* (files: TlsFiles, previous?: Loaded) {
  const { caFile, certFile, keyFile } = files
  const texts = yield* Effect.all(
    { cert: read(certFile), key: read(keyFile), ca: read(caFile) },
    { concurrency: "unbounded" }
  )
  const pem: Pem = { ...texts, allowPartialTrustChain: true }
  const isUnchanged = previous !== undefined && isSame(pem, previous.pem)
  const loaded = isUnchanged ? previous : yield* parse(files, pem)
  const { certificate } = loaded
  const nowMillis = yield* Clock.currentTimeMillis
  if (certificate.validToDate.getTime() <= nowMillis) {
    return yield* invalid(
      `the certificate in ${certFile} has expired: it was valid until ${certificate.validTo}`
    )
  }
  return loaded
})

/** Parses the contents of the files, and checks that they fit together. */
const parse = Effect.fnUntraced(function* (
  { caFile, certFile, keyFile }: TlsFiles,
  pem: Pem
): Effect.fn.Return<Loaded, CredentialsInvalid> {
  const chain = yield* attempt(
    () => Chain.parse(pem.cert),
    `${certFile} contains no certificate in PEM format`
  )
  const [certificate] = chain
  const trustedCas = yield* attempt(
    () => Chain.parse(pem.ca),
    `${caFile} contains no certificate in PEM format`
  )
  const key = yield* attempt(
    () => NodeCrypto.createPrivateKey(pem.key),
    `${keyFile} contains no private key in PEM format, or the key is protected by a passphrase`
  )
  if (!certificate.checkPrivateKey(key)) {
    return yield* invalid(`${keyFile} is not the key of the certificate in ${certFile}`)
  }
  // The context is not kept. Creating it reveals now what would otherwise fail at each connection.
  yield* attempt(
    () => Tls.createSecureContext(pem),
    `${certFile}, ${keyFile} and ${caFile} cannot be used together`
  )
  return { pem, certificate, chain, trustedCas }
})

const read = (file: string) =>
  Effect.tryPromise({
    try: () => NodeFs.readFile(file, "utf8"),
    catch: (error) =>
      new CredentialsInvalid({ detail: `${file} cannot be read: ${ErrorText.messageOf(error)}` })
  }).pipe(Effect.map(separateBlocks))

/**
 * Puts the markers that begin and end a PEM block on lines of their own. Appending to a file that lacks its
 * last line feed joins two lines, and OpenSSL would then silently skip the certificates on both sides. A
 * marker that has been commented out with `#` stays so.
 */
const separateBlocks = (text: string): string =>
  text.replaceAll(/-----END [A-Z0-9 ]+-----(?=.)/g, "$&\n").replaceAll(/(?<!^|# *)-----BEGIN /gm, "\n$&")

/** Runs `evaluate`. If it throws, fails with `detail`, followed by the message of the exception. */
const attempt = <A>(evaluate: () => A, detail: string): Effect.Effect<A, CredentialsInvalid> =>
  Effect.try({
    try: evaluate,
    catch: (error) => new CredentialsInvalid({ detail: `${detail} (${ErrorText.messageOf(error)})` })
  })

const invalid = (detail: string) => Effect.fail(new CredentialsInvalid({ detail }))

const isSame = (one: Pem, other: Pem): boolean =>
  one.cert === other.cert && one.key === other.key && one.ca === other.ca
