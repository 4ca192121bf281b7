/**
 * The log on standard error. A node must not wait for a slow reader, and Node would keep all unread lines in memory, so above a
 * limit lines are dropped and counted.
 */
import * as Logger from "effect/Logger"

const maxUnreadBytes = 1024 * 1024

/** `unreadBytes` is what the process still holds of standard error. */
export const make = (unreadBytes = () => process.stderr.writableLength): Logger.Logger<unknown, void> => {
  const logger = Logger.withConsoleError(Logger.formatLogFmt)
  let dropped = 0
  return Logger.make((options) => {
    if (unreadBytes() > maxUnreadBytes) return void (dropped += 1)
    if (dropped > 0) {
      const message = `${dropped} log lines were dropped, because standard error was not read`
      logger.log({ ...options, logLevel: "Warn", message })
      dropped = 0
    }
    logger.log(options)
  })
}
