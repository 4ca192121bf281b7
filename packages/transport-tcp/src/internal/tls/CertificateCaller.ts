import type { Caller } from "@effect-raft/core/Caller"
import type * as CertificateRole from "@effect-raft/core/CertificateRole"

const maxNameBytes = 255

/**
 * The owner of a verified certificate. Its id is the common name, if there is exactly one, of at most 255
 * bytes and without U+0000. Servers can therefore use that character in the ids of clients that have logged
 * in.
 *
 * @since 0.1.0
 * @category constructors
 */
export const toCaller = (
  certificate: CertificateRole.Certificate,
  roleOf: CertificateRole.RoleOf
): Caller => {
  const [name = "", ...others] = (certificate.subject ?? "")
    .split(/\n| \+ /)
    .filter((part) => part.startsWith("CN="))
    .map((part) => part.slice(3).replaceAll(/\\(?:([0-9A-F]{2})|(.))/g, unescape))
  const isValid =
    name !== "" && others.length === 0 && !name.includes("\0") && Buffer.byteLength(name) <= maxNameBytes
  return { kind: "client", id: isValid ? name : null, role: roleOf(certificate) }
}

/** RFC 2253, section 2.4. */
const unescape = (_: string, hex: string | undefined, character: string): string =>
  hex === undefined ? character : String.fromCharCode(Number.parseInt(hex, 16))
