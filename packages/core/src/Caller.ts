/**
 * The client on whose behalf a node calls its state machine.
 *
 * A state machine with `authorize` decides what a caller may do (see `StateMachine.Service`). A command carries its caller
 * through the log, and `apply` decides, so a node that is behind cannot admit a write that the cluster forbids. A query, and
 * each item of a stream, is checked against the state that it is read from.
 *
 * @since 0.1.0
 */
import * as Context from "effect/Context"
import type * as CertificateRole from "./CertificateRole.ts"

/**
 * Who a client has proved to be.
 *
 * @category models
 * @since 0.1.0
 */
export interface Caller {
  /** The user, in at most {@link maxNameBytes} of UTF-8; `null` if the client has not said who it is. */
  readonly name: string | null
  /** The version of the user's password that was checked, so that `authorize` can refuse a previous one. 0 for a certificate. */
  readonly epoch: number
  /**
   * The role that the client's certificate names. A caller with the role `node` is not checked, because it could write to
   * the log anyway. The node that receives a call checks the role; `authorize` must not depend on it.
   */
  readonly role?: CertificateRole.CertificateRole | undefined
}

/**
 * The longest name of a caller, in bytes.
 *
 * @category constants
 * @since 0.1.0
 */
export const maxNameBytes = 255

/**
 * The most that a caller adds to a command, in bytes. It counts for `maxCommandBytes`.
 *
 * @category constants
 * @since 0.1.0
 */
export const maxHeaderBytes = 13 + maxNameBytes

/**
 * A client without credentials.
 *
 * @category constants
 * @since 0.1.0
 */
export const anonymous: Caller = { name: null, epoch: 0 }

/**
 * The caller of the state machine's methods in a node. The node's servers provide it for each
 * request. Default: `undefined`, the node's own process, which may do everything. `RaftNode.read` is never checked.
 *
 * @category services
 * @since 0.1.0
 */
export const Current = Context.Reference<Caller | undefined>("@effect-raft/core/Caller/Current", {
  defaultValue: () => undefined
})

/**
 * The owner of a verified certificate. The name is its common name, if it has exactly one.
 *
 * @category constructors
 * @since 0.1.0
 */
export const ofCertificate = (
  certificate: CertificateRole.Certificate,
  roleOf: CertificateRole.RoleOf
): Caller => {
  const [name = "", ...others] = (certificate.subject ?? "")
    .split(/\n| \+ /)
    .filter((part) => part.startsWith("CN="))
    .map((part) => part.slice(3).replaceAll(/\\(?:([0-9A-F]{2})|(.))/g, unescape))
  const isValid = name !== "" && others.length === 0 && new TextEncoder().encode(name).length <= maxNameBytes
  return { name: isValid ? name : null, epoch: 0, role: roleOf(certificate) }
}

/** RFC 2253, section 2.4. */
const unescape = (_: string, hex: string | undefined, character: string): string =>
  hex === undefined ? character : String.fromCharCode(Number.parseInt(hex, 16))
