/** Derives the `Caller` of a request from the client's TLS certificate. */
import type { Caller } from "@effect-raft/core/Caller"
import type * as CertificateRole from "@effect-raft/core/CertificateRole"

const maxNameBytes = 255

/**
 * The owner of a certificate, which must have been verified already. The caller's id is the common name. It
 * is `null` unless there is exactly one common name, which is not empty, has at most 255 bytes, and does not
 * contain U+0000.
 *
 * A server can therefore put U+0000 into the ids of clients that have logged in, and no certificate can pass
 * for one of them.
 *
 * @since 0.1.0
 * @category constructors
 */
export const toCaller = (
  certificate: CertificateRole.Certificate,
  roleOf: CertificateRole.RoleOf
): Caller => {
  const [name = "", ...otherNames] = commonNamesOf(certificate)
  const isValid =
    name !== "" && otherNames.length === 0 && !name.includes("\0") && Buffer.byteLength(name) <= maxNameBytes
  return { kind: "client", id: isValid ? name : null, role: roleOf(certificate) }
}

/**
 * Node separates the attributes of a subject with line breaks or with ` + `, as in `CN=backup + OU=reader`.
 * It escapes those characters within a value, so we must split first, and unescape afterwards.
 */
const commonNamesOf = ({ subject }: CertificateRole.Certificate): Array<string> =>
  (subject ?? "")
    .split(/\n| \+ /)
    .filter((attribute) => attribute.startsWith("CN="))
    .map((attribute) => unescape(attribute.slice("CN=".length)))

/**
 * An escape is a backslash, followed by two hex digits or by the character itself (RFC 2253, section 2.4).
 */
const unescape = (value: string): string =>
  value.replaceAll(/\\(?:([0-9A-F]{2})|(.))/g, (_, hex: string | undefined, character: string) =>
    hex === undefined ? character : String.fromCharCode(Number.parseInt(hex, 16))
  )
