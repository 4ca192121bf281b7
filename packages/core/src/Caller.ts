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
  /**
   * What the server has found out about the client, in at most {@link maxIdBytes} of UTF-8; `null` for an anonymous one. Only
   * `authorize` interprets it. For a client with just a certificate, it is the common name.
   */
  readonly id: string | null
  /**
   * The role that the client's certificate names. A caller with the role `node` is not checked, because it could write to
   * the log anyway. The node that receives a call checks the role; `authorize` must not depend on it.
   */
  readonly role?: CertificateRole.CertificateRole | undefined
}

/**
 * The longest id of a caller, in bytes.
 *
 * @category constants
 * @since 0.1.0
 */
export const maxIdBytes = 272

/**
 * The most that a caller adds to a command, in bytes. It counts for `maxCommandBytes`.
 *
 * @category constants
 * @since 0.1.0
 */
export const maxHeaderBytes = 6 + maxIdBytes

/**
 * A client without credentials.
 *
 * @category constants
 * @since 0.1.0
 */
export const anonymous: Caller = { id: null }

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
