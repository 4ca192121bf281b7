/** The reasons for which a session, an idempotency key or a fencing token keeps a command from running. */
import * as Schema from "effect/Schema"
import { Invalid, type Outcome, Permanent, Temporary } from "../../raft/errors/Reason.ts"
import { Term } from "../../raft/model/Term.ts"
import { SessionId, show } from "../model/SessionId.ts"

/**
 * The session was closed, has expired, or never existed. This call had no effect, but an earlier attempt with
 * the same command may have been applied before the session ended; then `outcome` is "unknown". Open a new
 * session. Commands of the old session with an unknown outcome cannot be retried safely.
 *
 * @since 0.1.0
 * @category errors
 */
export class SessionExpired extends Temporary<SessionExpired>()("SessionExpired", {
  session: SessionId,
  outcome: Schema.Literals(["none", "unknown"])
}) {
  override get message() {
    const warning =
      this.outcome === "unknown" ? "; an earlier attempt of the command may have taken effect" : ""
    return `Session ${show(this.session)} has expired or was closed${warning}`
  }
}

/**
 * The client had already acknowledged this command: it was applied earlier, or never will be. A client must
 * not acknowledge a command that it may send again.
 *
 * @since 0.1.0
 * @category errors
 */
export class AlreadyAcknowledged extends Permanent<AlreadyAcknowledged>()("AlreadyAcknowledged", {
  session: SessionId,
  /** The command's number within its session. */
  sequence: Schema.Natural,
  /** The client has declared that it will not send any command with a lower number again. */
  acknowledgedBelow: Schema.Natural
}) {
  override get message() {
    return `Command ${this.sequence} of session ${show(this.session)} is out of date: the client has acknowledged all commands below ${this.acknowledgedBelow}`
  }

  override get outcome(): Outcome {
    return "unknown"
  }
}

/**
 * The caller has already used the `idempotencyKey` for a different command or payload. This call had no
 * effect.
 *
 * @since 0.1.0
 * @category errors
 */
export class IdempotencyKeyReused extends Invalid<IdempotencyKeyReused>()("IdempotencyKeyReused", {}) {
  override get message() {
    return "The idempotency key was already used for a different command or payload. Use a new key for each call, and the same one only for its retries"
  }
}

/**
 * The command carries the fencing token of a leader that has since been replaced. It was not applied, and
 * never will be. Stop the task that the token belongs to: another node runs it now.
 *
 * @since 0.1.0
 * @category errors
 */
export class StaleToken extends Permanent<StaleToken>()("StaleToken", {
  /** The command's fencing token, which is the term of the replaced leader. */
  token: Schema.Natural,
  /** The term of the current leader, which is also its token. */
  term: Term
}) {
  override get message() {
    return `The command was not applied: its fencing token is ${this.token}, but the current leader's term is ${this.term}`
  }
}
