/** `pnpm cost`: the process around the command line. */
import * as Coverage from "./Coverage.ts"

// V8 may not count the calls of a function that it has compiled earlier, so everything else is loaded
// afterwards.
await Coverage.start()
const Cli = await import("./Cli.ts")
Cli.main(process.argv.slice(2))
