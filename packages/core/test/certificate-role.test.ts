/** Where the role of a certificate is found, and what a certificate without one may do. */
import * as CertificateRole from "../src/CertificateRole.ts"
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"

const certificate = (subject?: string): CertificateRole.Certificate => ({
  subject,
  subjectAltName: undefined,
  issuer: "CN=authority"
})

const roleOf = (subject?: string) =>
  Effect.map(CertificateRole.RoleOf, (roleOf) => roleOf(certificate(subject)))

// As Node writes the subjects of certificates that were made with openssl.
const subjects = [
  ["OU=reader\nCN=backup", "reader"],
  ["OU=Reader\nCN=backup", "reader"],
  ["CN=backup + OU=reader", "reader"],
  ["O=Acme\nOU=Platform\nOU=writer\nCN=app", "writer"],
  ["OU=operator\nOU=reader\nCN=both", "reader"],
  ["OU=readers\nCN=misspelt", undefined],
  ["CN=x\\0AOU=operator", undefined],
  ["CN=x \\+ OU=operator", undefined],
  // Its names are only in the extension.
  [undefined, undefined]
] as const

describe("the role of a certificate", () => {
  for (const [subject, expected] of subjects)
    it.effect(`with the subject ${JSON.stringify(subject)} is ${expected}`, () =>
      Effect.map(roleOf(subject), (role) => assert.strictEqual(role, expected))
    )

  it.effect("is needed if the own certificate has one, or the connection has ended", () =>
    Effect.gen(function* () {
      const roleOf = yield* CertificateRole.RoleOf
      const [blank, node, reader] = ["CN=n1", "OU=node\nCN=n1", "OU=reader\nCN=me"].map(certificate)
      assert.strictEqual(CertificateRole.ofPeer(blank, blank, roleOf), "node")
      assert.strictEqual(CertificateRole.ofPeer(blank, node, roleOf), null)
      assert.strictEqual(CertificateRole.ofPeer(blank, reader, roleOf), null)
      assert.strictEqual(CertificateRole.ofPeer(undefined, undefined, roleOf), null)
      assert.strictEqual(CertificateRole.ofPeer(undefined, blank, roleOf), null)
      assert.strictEqual(CertificateRole.ofPeer(reader, blank, roleOf), "reader")
      assert.strictEqual(CertificateRole.ofPeer(reader, node, roleOf), "reader")
    })
  )
})
