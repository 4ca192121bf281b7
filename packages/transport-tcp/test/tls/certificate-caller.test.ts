/**
 * Tests how `toCaller` derives a caller's id from the subject of its certificate. The id is the common name
 * (`CN`), or `null` if the certificate has no usable one.
 */
import { assert, it } from "@effect/vitest"
import { toCaller } from "../../src/internal/tls/CertificateCaller.ts"

// The subjects are written as Node reports them for certificates that were made with openssl. A line break or
// " + " separates the attributes, and a backslash escapes a character or its code in two hex digits.
const cases = [
  { what: "a common name on its own line", subject: "OU=reader\nCN=backup", id: "backup" },
  { what: "an escaped comma, and a second attribute", subject: "CN=Doe\\, Ann + OU=reader", id: "Doe, Ann" },
  { what: "a fake common name after an escaped line break", subject: "O=x\\0ACN=root", id: null },
  { what: "a fake common name after an escaped plus", subject: "CN=x \\+ CN=root", id: "x + CN=root" },
  { what: "two common names", subject: "CN=ann\nCN=root", id: null },
  // Each "é" takes two bytes.
  { what: "a common name of more than 255 bytes", subject: `CN=${"é".repeat(128)}`, id: null },
  { what: "U+0000 in its common name", subject: "CN=root\\001", id: null },
  { what: "no subject", subject: undefined, id: null }
]

for (const { id, subject, what } of cases) {
  it(`a certificate with ${what} gives the caller the id ${JSON.stringify(id)}`, () => {
    const certificate = { subject, subjectAltName: undefined, issuer: "CN=authority" }
    const noRole = () => undefined
    assert.strictEqual(toCaller(certificate, noRole).id, id)
  })
}
