/**
 * The entry point of the load generator's process. It turns off Effect's support for `node:async_hooks`, and
 * then loads `LoadGenerator.ts`, which does the work.
 *
 * Effect saves Node's async context whenever a fiber waits. That costs about a twelfth of a client's work,
 * and the load generator never uses that context. Effect skips this if it can't find `node:async_hooks`,
 * which it looks up once, when it is loaded. So we hide that module, whichever system is being measured. The
 * import below must be dynamic, because a static one would load Effect before the module is hidden.
 */
const getBuiltinModule = process.getBuiltinModule.bind(process)
process.getBuiltinModule = (id: string) => (id === "node:async_hooks" ? undefined : getBuiltinModule(id))

await import("./LoadGenerator.ts")
