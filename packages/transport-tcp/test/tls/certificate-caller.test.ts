import { assert, it } from "@effect/vitest"
import { toCaller } from "../../src/internal/tls/CertificateCaller.ts"

// As Node writes the subjects of certificates that were made with openssl.
it.each([
  ["OU=reader\nCN=backup", "backup"],
  ["CN=Doe\\, Ann + OU=reader", "Doe, Ann"],
  ["O=x\\0ACN=root", null],
  ["CN=x \\+ CN=root", "x + CN=root"],
  ["CN=ann\nCN=root", null],
  [`CN=${"é".repeat(128)}`, null],
  ["CN=root\\001", null],
  [undefined, null]
])("the certificate for %j names the caller %j", (subject, name) => {
  const certificate = { subject, subjectAltName: undefined, issuer: "CN=authority" }
  assert.strictEqual(toCaller(certificate, () => undefined).id, name)
})
