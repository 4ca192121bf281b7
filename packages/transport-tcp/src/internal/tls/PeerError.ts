/**
 * The reasons why a connection could not be made, or has ended. Here a _peer_ is the other end of any
 * connection, whether that is a node or a client.
 *
 * These errors are internal. Between nodes, they are logged, and the dialling node tries again. When a client
 * cannot connect, `TcpClientTransport` turns them into `ConnectFailed`.
 */
import * as Schema from "effect/Schema"

/** The peer's address could not be reached. */
export class DialFailed extends Schema.TaggedError<DialFailed>()("DialFailed", {
  detail: Schema.String,
  /**
   * The host refused the connection, so nothing listens at that port. If the peer was there before, its
   * process has exited.
   */
  isPortClosed: Schema.Boolean,
  /** The system's error, if there is one. */
  cause: Schema.optionalKey(Schema.Unknown)
}) {
  override get message() {
    return this.detail
  }
}

/**
 * The other end does not speak our protocol, or did not complete the handshake in time. It may be a port
 * scanner, a browser, or another program at the dialled address.
 */
export class NotAPeer extends Schema.TaggedError<NotAPeer>()("NotAPeer", { detail: Schema.String }) {
  override get message() {
    return this.detail
  }
}

/**
 * One end refused the other in the handshake, for example because of a different cluster, node id or version.
 */
export class Refused extends Schema.TaggedError<Refused>()("Refused", {
  detail: Schema.String,
  /** This node has dialled and got an answer, and has then refused the node that answered. */
  byThisNode: Schema.optionalKey(Schema.Boolean),
  /**
   * The other end refused this node because it is already connected to another process with the same node id.
   */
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
  /** One of the ends has simply closed the connection, without naming a problem. */
  isOrdinary: Schema.optionalKey(Schema.Boolean),
  /** This end has closed the connection because of a damaged or invalid frame. */
  isMalformed: Schema.optionalKey(Schema.Boolean)
}) {
  override get message() {
    return this.detail
  }
}

/**
 * The other end can't be talked to yet, which is normal during a start. Either its port is open before its
 * node or group is, or one of two nodes refuses the other only for now. The connection is closed, and the
 * dialling end tries again.
 */
export class NotOpenYet extends Schema.TaggedError<NotOpenYet>()("NotOpenYet", { detail: Schema.String }) {
  override get message() {
    return this.detail
  }
}

export type PeerError = DialFailed | NotAPeer | Refused | CertificateRejected | ConnectionLost | NotOpenYet
