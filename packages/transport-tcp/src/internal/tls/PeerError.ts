/**
 * Why there is no connection with a peer. The transport's user does not see these errors: they are logged,
 * once per distinct reason, and the link tries again.
 */
import * as Schema from "effect/Schema"

/** The peer's address could not be reached. */
export class DialFailed extends Schema.TaggedError<DialFailed>()("DialFailed", {
  detail: Schema.String,
  /** The host refused the connection, so the peer's process has exited. */
  isPortClosed: Schema.Boolean,
  /** The system's error, if there is one. */
  cause: Schema.optionalKey(Schema.Unknown)
}) {
  override get message() {
    return this.detail
  }
}

/** The other end uses another protocol: a port scanner, a browser, another process's port. */
export class NotAPeer extends Schema.TaggedError<NotAPeer>()("NotAPeer", { detail: Schema.String }) {
  override get message() {
    return this.detail
  }
}

/** One end refused the other: another cluster, node id or version. */
export class Refused extends Schema.TaggedError<Refused>()("Refused", {
  detail: Schema.String,
  /** This end refused the other end after it had answered. */
  byThisNode: Schema.optionalKey(Schema.Boolean),
  /** The other end is connected to another process with the id of this node. */
  isSecondProcess: Schema.optionalKey(Schema.Boolean)
}) {
  override get message() {
    return this.detail
  }
}

/** This end rejected the other end's certificate. */
export class CertificateRejected extends Schema.TaggedError<CertificateRejected>()("CertificateRejected", {
  detail: Schema.String
}) {
  override get message() {
    return this.detail
  }
}

/** A connection ended. */
export class ConnectionLost extends Schema.TaggedError<ConnectionLost>()("ConnectionLost", {
  detail: Schema.String,
  /** One end has closed the connection without a complaint. */
  isOrdinary: Schema.optionalKey(Schema.Boolean),
  /** This end has closed the connection because of a damaged or invalid frame. */
  isMalformed: Schema.optionalKey(Schema.Boolean)
}) {
  override get message() {
    return this.detail
  }
}

/**
 * The port is open before its node or group, as during a start. The connection is closed, and the dialling
 * node tries again.
 */
export class NotOpenYet extends Schema.TaggedError<NotOpenYet>()("NotOpenYet", { detail: Schema.String }) {
  override get message() {
    return this.detail
  }
}

export type PeerError = DialFailed | NotAPeer | Refused | CertificateRejected | ConnectionLost | NotOpenYet
