/**
 * Implements `NodeLog.logger`, which writes lines of logfmt to standard error.
 *
 * A node must not wait for a slow reader of its log. But Node.js keeps all unread lines in memory, without a
 * limit. So while too much is unread, the logger drops new lines, and later reports how many it has dropped.
 */
import * as Logger from "effect/Logger"
import type * as LogLevel from "effect/LogLevel"
import { fstatSync } from "node:fs"

const stderrFd = 2
const maxUnreadBytes = 1024 * 1024

/** `unreadBytes` returns how much output is still buffered in this process. Tests replace it. */
export const make = (unreadBytes = () => process.stderr.writableLength): Logger.Logger<unknown, void> => {
  const stderrLogger = Logger.withConsoleError(
    Logger.make((options) => withPriority(options.logLevel, Logger.formatLogFmt.log(options)))
  )
  /** The number of lines that have been dropped since the last one that was written. */
  let droppedLines = 0
  return Logger.make((options) => {
    if (unreadBytes() > maxUnreadBytes) {
      droppedLines += 1
      return
    }
    if (droppedLines > 0) {
      const message = `${droppedLines} log lines were dropped, because standard error was not being read`
      stderrLogger.log({ ...options, logLevel: "Warn", message })
      droppedLines = 0
    }
    stderrLogger.log(options)
  })
}

/** The syslog priority of each log level. See sd-daemon(3). */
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
 * Whether standard error is systemd's journal. It is not enough that JOURNAL_STREAM is set, because a process
 * inherits the variable even if its standard error is redirected. So the variable holds the device and inode
 * of the journal's stream, to be compared with those of standard error. See systemd.exec(5).
 */
const isJournal = (): boolean => {
  const stream = process.env["JOURNAL_STREAM"]
  if (stream === undefined) return false
  const { dev, ino } = fstatSync(stderrFd, { bigint: true })
  return stream === `${dev}:${ino}`
}
