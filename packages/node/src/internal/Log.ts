/**
 * The log on standard error. A node must not wait for a slow reader, and Node would keep all unread lines in
 * memory, so above a limit lines are dropped and counted.
 */
import * as Logger from "effect/Logger"
import type * as LogLevel from "effect/LogLevel"
import { fstatSync } from "node:fs"

const maxUnreadBytes = 1024 * 1024

/** `unreadBytes` is what the process still holds of standard error. */
export const make = (unreadBytes = () => process.stderr.writableLength): Logger.Logger<unknown, void> => {
  const logger = Logger.withConsoleError(
    Logger.make((options) => withPriority(options.logLevel, Logger.formatLogFmt.log(options)))
  )
  let dropped = 0
  return Logger.make((options) => {
    if (unreadBytes() > maxUnreadBytes) return void (dropped += 1)
    if (dropped > 0) {
      const message = `${dropped} log lines were dropped, because standard error was not being read`
      logger.log({ ...options, logLevel: "Warn", message })
      dropped = 0
    }
    logger.log(options)
  })
}

/** The priorities of syslog, see sd-daemon(3). */
const priorities = { Fatal: 2, Error: 3, Warn: 4, Info: 6, Debug: 7, Trace: 7, All: 6, None: 6 } as const

/**
 * If standard error is systemd's journal, adds the prefix from which the journal takes the priority, such as
 * `<3>` for an error. The journal makes an entry of each line, so each line needs the prefix.
 */
export const withPriority = (level: LogLevel.LogLevel, text: string): string => {
  if (!isJournal()) return text
  const prefix = `<${priorities[level]}>`
  return prefix + text.replaceAll("\n", `\n${prefix}`)
}

/**
 * A process inherits the variable also if its standard error goes elsewhere. So the variable names the
 * stream, see systemd.exec(5).
 */
const isJournal = (): boolean => {
  const stream = process.env["JOURNAL_STREAM"]
  if (stream === undefined) return false
  const { dev, ino } = fstatSync(2, { bigint: true })
  return stream === `${dev}:${ino}`
}
