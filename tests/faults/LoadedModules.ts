/**
 * Lets a test see which modules a program loads, and when. If Node.js loads this module before the program
 * (`node --import`), it writes a line `loaded <url>` to standard error for each of them.
 */
import { registerHooks } from "node:module"

registerHooks({
  load: (url, context, nextLoad) => {
    process.stderr.write(`loaded ${url}\n`)
    return nextLoad(url, context)
  }
})
