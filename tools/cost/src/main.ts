/**
 * The entry point of `pnpm cost`. It starts counting function calls, and then runs the command of `Cli.ts`.
 */
import * as Coverage from "./Coverage.ts"

// V8 may miss the calls of a function that it compiled before the counting started. So everything else is
// loaded afterwards, with a dynamic import.
await Coverage.start()
const Cli = await import("./Cli.ts")
Cli.main(process.argv.slice(2))
