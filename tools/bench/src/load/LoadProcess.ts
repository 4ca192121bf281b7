/**
 * Where the process of a load generator begins; what it does is in LoadGenerator.
 *
 * Effect keeps the platform's async context for every fiber that waits, a twelfth of what a client does, and
 * no generator asks for it. It does without where the platform has none, and looks when it is loaded: so here
 * there is none, whichever system is measured, and the rest is loaded after that.
 */
const builtinModule = process.getBuiltinModule.bind(process)
process.getBuiltinModule = (id: string) => (id === "node:async_hooks" ? undefined : builtinModule(id))

await import("./LoadGenerator.ts")
