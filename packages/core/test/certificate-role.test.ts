/**
 * Tests how a role is read from the subject of a certificate, and which role the other end of a connection
 * gets. By default, the role is the subject's organizational unit (`OU`). The certificates are plain objects,
 * so no TLS is involved.
 */
import * as CertificateRole from "../src/CertificateRole.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"

const certificate = (subject?: string): CertificateRole.Certificate => ({
  subject,
  subjectAltName: undefined,
  issuer: "CN=authority"
})

/**
 * Pairs of a subject and the role that it gives. The subjects are written as Node.js reports them for
 * certificates that were made with openssl: attributes are separated by a line break or by " + ".
 */
const subjects = [
  ["OU=reader\nCN=backup", "reader"],
  ["OU=Reader\nCN=backup", "reader"],
  ["CN=backup + OU=reader", "reader"],
  ["O=Acme\nOU=Platform\nOU=writer\nCN=app", "writer"],
  // Of several roles, the least privileged one applies.
  ["OU=operator\nOU=reader\nCN=both", "reader"],
  ["OU=readers\nCN=misspelt", undefined],
  // These two common names contain an escaped separator, and must not pass for a unit.
  ["CN=x\\0AOU=operator", undefined],
  ["CN=x \\+ OU=operator", undefined],
  // A certificate has no subject if its names are only in the extension `subjectAltName`.
  [undefined, undefined]
] as const

describe("the role of a certificate", () => {
  for (const [subject, expected] of subjects)
    it.effect(`with the subject ${JSON.stringify(subject)} is ${expected}`, () =>
      Effect.map(CertificateRole.RoleOf, (roleOf) =>
        assert.strictEqual(roleOf(certificate(subject)), expected)
      )
    )
})

describe("the other end of a connection", () => {
  const withoutRole = certificate("CN=n1")
  const node = certificate("OU=node\nCN=n1")
  const reader = certificate("OU=reader\nCN=me")

  /** The role of the other end, given the certificates of both ends. `null` means no permissions. */
  const roleOfPeer = ({ own, peer }: Record<"own" | "peer", CertificateRole.Certificate | undefined>) =>
    Effect.map(CertificateRole.RoleOf, (roleOf) => CertificateRole.ofPeer(peer, own, roleOf))

  it.effect("has the role of its certificate, whether or not this end's certificate has one", () =>
    Effect.gen(function* () {
      assert.strictEqual(yield* roleOfPeer({ peer: reader, own: withoutRole }), "reader")
      assert.strictEqual(yield* roleOfPeer({ peer: reader, own: node }), "reader")
    })
  )

  it.effect("has full access if neither certificate has a role", () =>
    Effect.gen(function* () {
      assert.strictEqual(yield* roleOfPeer({ peer: withoutRole, own: withoutRole }), "node")
    })
  )

  it.effect("has no permissions if only this end's certificate has a role", () =>
    Effect.gen(function* () {
      assert.strictEqual(yield* roleOfPeer({ peer: withoutRole, own: node }), null)
      assert.strictEqual(yield* roleOfPeer({ peer: withoutRole, own: reader }), null)
    })
  )

  it.effect("has no permissions if its certificate is missing, as it is after the connection has ended", () =>
    Effect.gen(function* () {
      assert.strictEqual(yield* roleOfPeer({ peer: undefined, own: undefined }), null)
      assert.strictEqual(yield* roleOfPeer({ peer: undefined, own: withoutRole }), null)
    })
  )
})
