/**
 * Captures what the code under test logs, so that a test can assert on it.
 *
 * ```ts
 * const logs = LogCapture.make()
 * yield * program.pipe(Effect.provide(logs.layer))
 * expect(logs.linesAt("Warn")).toEqual([])
 * ```
 */
import type * as Cause from "effect/Cause"
import type * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import type * as LogLevel from "effect/LogLevel"
import * as References from "effect/References"

/** What one call of `Effect.logInfo`, `Effect.logWarning` or the like has logged. */
export interface Entry {
  readonly level: LogLevel.LogLevel
  /** The message. If the call had several parts, they are joined by commas. */
  readonly text: string
  /** The cause that was logged with the message. It is empty if there was none. */
  readonly cause: Cause.Cause<unknown>
  readonly annotations: Readonly<Record<string, unknown>>
}

export interface LogCapture {
  /** Replaces all other loggers, so nothing is printed. The minimum log level still applies. */
  readonly layer: Layer.Layer<never>
  /** The logger of `layer`, for a test that sets the current loggers itself. */
  readonly logger: Logger.Logger<unknown, void>
  /** Everything that has been logged, oldest first. The array grows as more is logged. */
  readonly entries: ReadonlyArray<Entry>
  /** The texts of `entries`. This array grows too. */
  readonly lines: ReadonlyArray<string>
  /**
   * The texts that have been logged so far at exactly these levels. The result is a copy, and doesn't grow.
   */
  linesAt(...levels: ReadonlyArray<LogLevel.LogLevel>): Array<string>
  /** Forgets what has been logged so far, for example between two phases of a test. */
  clear(): void
}

/**
 * `onEntry` is called as each entry is logged, for a test that waits for a line or records an order of
 * events.
 */
export const make = (options: { readonly onEntry?: (entry: Entry) => void } = {}): LogCapture => {
  const entries: Array<Entry> = []
  const lines: Array<string> = []
  const logger = Logger.make<unknown, void>(({ cause, fiber, logLevel, message }) => {
    const annotations = fiber.getRef(References.CurrentLogAnnotations)
    const entry: Entry = { level: logLevel, text: String(message), cause, annotations }
    entries.push(entry)
    lines.push(entry.text)
    options.onEntry?.(entry)
  })
  return {
    layer: Logger.layer([logger]),
    logger,
    entries,
    lines,
    linesAt: (...levels) => entries.filter(({ level }) => levels.includes(level)).map(({ text }) => text),
    clear: () => {
      entries.length = 0
      lines.length = 0
    }
  }
}
